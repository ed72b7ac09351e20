// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"strings"
)

// KillTotals adds up the outcome of a kill over all nodes.
type KillTotals struct {
	Destroyed, Gone, Left int // connections
	// Verified is Verdict.Over.
	Verified bool
	Silent   []string // nodes that did not answer
	Unproven []string // other nodes without a proof, such as those that the kill did not wait for
	Passed   []string // stopped nodes that need no proof
}

// Totals returns the outcome at all nodes.
func (r KillResult) Totals() KillTotals {
	var t KillTotals
	for _, n := range r.everyNode() {
		t.Destroyed, t.Gone, t.Left = t.Destroyed+n.Destroyed, t.Gone+n.Gone, t.Left+n.Left
		switch {
		case n.State == KillSilent:
			t.Silent = append(t.Silent, n.Name)
		case n.State == KillPassed:
			t.Passed = append(t.Passed, n.Name)
		case !n.Proven() && n.Name != "":
			t.Unproven = append(t.Unproven, n.Name)
		}
	}
	t.Verified = r.Judged(KillRequest{}).Over
	return t
}

// Totals returns the outcome at all nodes. Use it for records of older agents, whose own numbers are about one node.
func (k AuditedKill) Totals() KillTotals { return k.result().Totals() }

func (k AuditedKill) result() KillResult {
	return KillResult{Nodes: k.Nodes, Destroyed: k.Destroyed, Gone: k.Gone, Left: k.Left, Verified: k.Verified,
		StatementsMayRun: k.StatementsMayRun}
}

// Proof describes for people what was verified.
func (t KillTotals) Proof() string {
	facts := KillResult{Verified: t.Verified || len(t.Silent)+len(t.Unproven) > 0}
	for _, name := range t.Silent {
		facts.Nodes = append(facts.Nodes, KilledNode{Name: name, State: KillSilent})
	}
	for _, name := range t.Unproven {
		facts.Nodes = append(facts.Nodes, KilledNode{Name: name, State: KillUnconfirmed})
	}
	return t.Describe(Judge(KillRequest{}, facts))
}

// Describe is Proof with all problems of the verdict.
func (t KillTotals) Describe(v Verdict) string {
	text := "verified"
	if !v.Over {
		text = fmt.Sprintf("NOT VERIFIED, %d left", t.Left)
	}

	if len(v.Problems) > 0 {
		text += "; " + v.String()
	}
	if v.Over && len(t.Passed) > 0 {
		text += "; passed over: " + strings.Join(t.Passed, ", ")
	}
	return text
}
