// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Verdict says whether an order has taken access away. An order is a kill, a lock, a webhook, a deactivation, a
// security event, a sign-out or a removal.
type Verdict struct {
	// Over means that every node has shown that nothing is left. Problems then has only warnings.
	Over     bool           `json:"over"`
	Problems []OrderProblem `json:"problems,omitempty"` // the worst first
}

// OrderProblem is one reason why access may go on after an order.
type OrderProblem struct {
	Kind ProblemKind `json:"kind"`
	Node string      `json:"node,omitempty"` // empty for the node that took the order, if it is not listed by name
	Text string      `json:"text"`           // for people; it names the node
	Hint string      `json:"hint"`           // what to do
}

// Judge returns the verdict on the result of an order. No other code decides whether an order has succeeded.
// The request only shapes the hints.
func Judge(req KillRequest, res KillResult) Verdict {
	var problems []OrderProblem
	for _, node := range res.everyNode() {
		problems = append(problems, judgeNode(req, &res, node)...)
	}

	for _, name := range res.RemovedMayServe {
		problems = append(problems, ProblemRemovedNode.at(name))
	}
	if res.Unrecorded != "" {
		problems = append(problems, ProblemNotRecorded.about("", "the audit trail has no record of it: "+res.Unrecorded))
	}

	slices.SortStableFunc(problems, func(a, b OrderProblem) int { return cmp.Compare(a.Kind.rank(), b.Kind.rank()) })
	inDoubt := slices.ContainsFunc(problems, func(p OrderProblem) bool { return p.Kind.rule().effect != warns })
	return Verdict{Over: !inDoubt, Problems: problems}
}

func judgeNode(req KillRequest, res *KillResult, node KilledNode) []OrderProblem {
	var problems []OrderProblem
	where := ""
	if node.Name != "" {
		where = " on " + node.Name
	}

	if node.Left > 0 {
		text := count(node.Left, "connection") + " could not be ended" + where
		problems = append(problems, ProblemConnectionLeft.about(node.Name, text))
	}
	if node.StatementsMayRun > 0 {
		text := count(node.StatementsMayRun, "statement") + " may still run" + where
		problems = append(problems, ProblemStatementMayRun.about(node.Name, text))
	}

	switch {
	case node.Outdated && (req.Lock || res.Lock != nil):
		problems = append(problems, ProblemNodeOutdated.at(node.Name))
	case node.Outdated:
		problems = append(problems, ProblemNoPassword.at(node.Name))
	}

	switch {
	case node.State == KillSent:
		problems = append(problems, ProblemNotAwaited.at(node.Name))
	case node.State == KillSilent:
		problems = append(problems, silentNode(req, node))
	case node.State == KillUnstored:
		text := fmt.Sprintf("not stored on %s, where the disk has failed: %s", cmp.Or(node.Name, thisNode), node.Error)
		problems = append(problems, ProblemNotStored.about(node.Name, text))
	case node.Left == 0 && !node.Proven():
		text := "the end could not be verified" + where
		if node.Error != "" {
			text += ": " + node.Error
		}
		problems = append(problems, ProblemNotVerified.about(node.Name, text))
	}
	return problems
}

func silentNode(req KillRequest, node KilledNode) OrderProblem {
	p := ProblemNodeSilent.at(node.Name)
	switch {
	case node.Stopped:
		p.Text += " (stopped)"
		p.Hint = "a stopped node serves nobody, but has not stored this order: start it while this node runs, " +
			"and repeat the command; if it is gone for good: curfew cluster remove NODE"
	case !req.Empty() && !req.DryRun:
		p.Hint = "a node ends the sessions as soon as it answers, and at their deadlines in any case; " +
			"to end them now, run on that node: " + req.LocalCommand()
	}
	return p
}

// everyNode returns Nodes, with the node that took the order if Nodes does not list it.
func (r *KillResult) everyNode() []KilledNode {
	hasAnswered := func(n KilledNode) bool {
		return n.State != KillSilent && n.State != KillPassed && n.State != KillSent
	}
	if r.DryRun || slices.ContainsFunc(r.Nodes, hasAnswered) {
		return r.Nodes
	}

	here := KilledNode{
		State: KillAcknowledged, Verified: r.Verified,
		Destroyed: r.Destroyed, Gone: r.Gone, Left: r.Left,
		StatementsCancelled: r.StatementsCancelled, StatementsMayRun: r.StatementsMayRun,
		StatementsChecked: r.StatementsChecked,
	}
	if r.Unstored != "" {
		here.State = KillUnstored
		here.Error = r.Unstored
	}
	return append([]KilledNode{here}, r.Nodes...)
}

// Judged returns the agent's verdict. Agents of earlier releases send none, so their results are judged here.
func (r KillResult) Judged(req KillRequest) Verdict {
	if r.Verdict != nil {
		return *r.Verdict
	}
	return Judge(req, r)
}

// Failures returns the problems that make the order fail. Nodes with the same problem share one entry.
func (v Verdict) Failures() []OrderProblem { return v.merged(true) }

// Warnings is like Failures for the other problems.
func (v Verdict) Warnings() []OrderProblem { return v.merged(false) }

func (v Verdict) merged(failing bool) []OrderProblem {
	var list []OrderProblem
	for _, p := range v.Problems {
		rule := p.Kind.rule()
		if v.failsFor(p) != failing {
			continue
		}

		same := slices.IndexFunc(list, func(q OrderProblem) bool { return q.Kind == p.Kind && q.Hint == p.Hint })
		node, isListed := strings.CutPrefix(p.Text, rule.lead)
		if same >= 0 && rule.lead != "" && isListed {
			list[same].Text += ", " + node
		} else {
			list = append(list, p)
		}
	}
	return list
}

// failsFor follows Over for a kind that only a later release knows.
func (v Verdict) failsFor(p OrderProblem) bool { return !v.Over && p.Kind.rule().effect == fails }

// Failed reports whether a command must exit with 3, and an HTTP request must get status 503.
func (v Verdict) Failed() bool { return slices.ContainsFunc(v.Problems, v.failsFor) }

// Has reports whether there is a problem of a kind.
func (v Verdict) Has(kind ProblemKind) bool {
	return slices.ContainsFunc(v.Problems, func(p OrderProblem) bool { return p.Kind == kind })
}

// String lists the problems in one line. It is empty if there are none.
func (v Verdict) String() string {
	var texts []string
	for _, p := range append(v.Failures(), v.Warnings()...) {
		texts = append(texts, p.Text)
	}
	return strings.Join(texts, "; ")
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
