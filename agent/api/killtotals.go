// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"slices"
	"strings"
)

// KillTotals adds up the outcome of a kill across all nodes.
type KillTotals struct {
	Destroyed, Gone, Left int // connections
	// Verified is Verdict.Over.
	Verified bool
	Silent   []string // nodes that didn't respond
	Unproven []string // other nodes without proof, such as those that the kill didn't wait for
	Passed   []string // stopped nodes that need no proof

	forText *KillTotals // has short IDs in the lists, or is nil if all names differ
}

// Totals returns the outcome at all nodes.
func (r KillResult) Totals() KillTotals {
	nodes := slices.Clone(r.everyNode())
	verified := Judge(KillRequest{}, r).Over && (r.Verdict == nil || r.Verdict.Over)
	t := totalsOf(nodes, verified)

	hasNamesakes := false
	for i, label := range labelsOf(nodes) {
		hasNamesakes = hasNamesakes || label != nodes[i].Name
		nodes[i].Name = label
	}
	if hasNamesakes {
		t.forText = new(totalsOf(nodes, verified))
	}
	return t
}

func totalsOf(nodes []KilledNode, verified bool) KillTotals {
	t := KillTotals{Verified: verified}
	for _, n := range nodes {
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
	if t.forText != nil {
		t.Silent = t.forText.Silent
		t.Unproven = t.forText.Unproven
		t.Passed = t.forText.Passed
	}

	if t.Verified && len(t.Passed) > 0 {
		return "verified; skipped: " + strings.Join(t.Passed, ", ")
	}
	if t.Verified {
		return "verified"
	}
	text := fmt.Sprintf("NOT VERIFIED, %d left", t.Left)
	if len(t.Silent) > 0 {
		text += "; no response from " + strings.Join(t.Silent, ", ")
	}
	if len(t.Unproven) > 0 {
		text += "; not proven on " + strings.Join(t.Unproven, ", ")
	}
	return text
}

// Describe is Proof for a verdict, with the problems that the totals and the statements do not show.
func (t KillTotals) Describe(v Verdict) string {
	if v.MatchedNobody() { // so there was nothing to verify
		return describeWay(GoesOnUnmatched).Text
	}

	t.Verified = v.Over
	var text strings.Builder
	text.WriteString(t.Proof())

	shown := []ProblemKind{ProblemConnectionLeft, ProblemStatementMayRun, ProblemNodeSilent, ProblemNotVerified,
		ProblemNotAwaited}
	for _, p := range append(v.Failures(), v.Warnings()...) {
		if !slices.Contains(shown, p.Kind) {
			text.WriteString("; " + p.Text)
		}
	}
	return text.String()
}
