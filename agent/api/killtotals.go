// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"slices"
	"strings"
)

// KillTotals adds up the outcome of a kill over all nodes.
type KillTotals struct {
	Destroyed, Gone, Left int // connections
	// Verified means that every node has proved that nothing is left, and that no statement may still run.
	Verified bool
	Silent   []string // nodes that did not answer
	Unproven []string // other nodes without a proof, such as those that the kill did not wait for
	Passed   []string // stopped nodes that need no proof
}

// Totals returns the outcome at all nodes.
func (r KillResult) Totals() KillTotals {
	var t KillTotals
	answered := func(n KilledNode) bool { return n.State != KillSilent && n.State != KillPassed }
	if !slices.ContainsFunc(r.Nodes, answered) { // this node is not listed
		t = KillTotals{Destroyed: r.Destroyed, Gone: r.Gone, Left: r.Left}
	}
	for _, n := range r.Nodes {
		t.Destroyed, t.Gone, t.Left = t.Destroyed+n.Destroyed, t.Gone+n.Gone, t.Left+n.Left
		switch {
		case n.State == KillSilent:
			t.Silent = append(t.Silent, n.Name)
		case n.State == KillPassed:
			t.Passed = append(t.Passed, n.Name)
		case !n.Proven():
			t.Unproven = append(t.Unproven, n.Name)
		}
	}
	t.Verified = r.Verified && r.Unstored == "" &&
		t.Left+len(t.Silent)+len(t.Unproven)+r.Statements().MayRun == 0
	return t
}

// Totals returns the outcome at all nodes. Use it for records of older agents, whose own numbers are about one node.
func (k AuditedKill) Totals() KillTotals {
	return KillResult{Nodes: k.Nodes, Destroyed: k.Destroyed, Gone: k.Gone, Left: k.Left, Verified: k.Verified,
		StatementsMayRun: k.StatementsMayRun}.Totals()
}

// Proof describes for people what was verified.
func (t KillTotals) Proof() string {
	if t.Verified && len(t.Passed) > 0 {
		return "verified; passed over: " + strings.Join(t.Passed, ", ")
	}
	if t.Verified {
		return "verified"
	}
	text := fmt.Sprintf("NOT VERIFIED, %d left", t.Left)
	if len(t.Silent) > 0 {
		text += "; no answer from " + strings.Join(t.Silent, ", ")
	}
	if len(t.Unproven) > 0 {
		text += "; not proven on " + strings.Join(t.Unproven, ", ")
	}
	return text
}
