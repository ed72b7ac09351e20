// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// DrillResult is the result of a drill, which tests a kill and a deadline, each with a stream through every node.
type DrillResult struct {
	Time time.Time `json:"time"` // when the drill started
	Node string    `json:"node"` // the node that led the drill
	Took Seconds   `json:"took_seconds"`
	// Nodes has all nodes, starting with the leader. It has only the leader if the drill couldn't start.
	Nodes   []DrilledNode `json:"nodes"`
	Verdict Verdict       `json:"verdict"` // `over` means that the drill passed

	OnlyMember string `json:"only_member,omitempty"` // as in KillResult
}

// Values of DrilledNode.State.
const (
	DrillPassed   = "passed"
	DrillFailed   = "failed"   // the verdict says why
	DrillSilent   = "silent"   // the node didn't respond
	DrillOutdated = "outdated" // the node's release is too old to take part
	DrillStopped  = "stopped"  // the node isn't serving anyone; the verdict says whether a kill can skip it
)

// DrilledNode is the result of a drill on one node.
type DrilledNode struct {
	Name  string `json:"name"`
	State string `json:"state"`
	// Kill and Deadline are nil if the node didn't report on that stream.
	Kill     *DrilledStream `json:"kill,omitempty"`
	Deadline *DrilledStream `json:"deadline,omitempty"`

	ID string `json:"id,omitempty"` // as in KilledNode
}

// DrilledStream describes how one of a drill's streams ended. Times are measured from the start of the kill or from the
// deadline.
type DrilledStream struct {
	Bytes uint64 `json:"bytes"` // bytes transferred in both directions
	// BytesAfterEnd is the number of bytes that were sent after the node terminated the session and still arrived. It
	// must be zero.
	BytesAfterEnd uint64  `json:"bytes_after_end"`
	LastByte      Seconds `json:"last_byte_seconds"` // time until the last byte arrived; 0 if it arrived earlier
	Closed        Seconds `json:"closed_seconds"`    // time until both ends saw the connection close
	// Verified and Layers are the same as in KillResult.
	Verified bool     `json:"verified"`
	Layers   []string `json:"layers,omitempty"`
	// GateOpen means that payload got through when the gate was tested alone, without the relay.
	GateOpen bool `json:"gate_open,omitempty"`
	// Error says why the stream couldn't be opened or measured. If it's set, the figures are meaningless.
	Error string `json:"error,omitempty"`
	// Disturbed means that an upgrade or another kill may have caused Error, in which case the leader may run the drill
	// again.
	Disturbed bool `json:"disturbed,omitempty"`
}

// LastDrill summarizes a drill.
type LastDrill struct {
	// Number is one higher than the previous drill's, so drills can be ordered regardless of the clocks.
	Number   uint64    `json:"number"`
	Time     time.Time `json:"time"`
	Node     string    `json:"node"` // the node that led the drill
	By       string    `json:"by"`
	Passed   bool      `json:"passed"`
	Nodes    int       `json:"nodes"`              // the number of nodes that passed
	Failures string    `json:"failures,omitempty"` // human-readable; truncated if long
}

// JudgeDrill returns the verdict on a drill. Kill is the verdict on its kill. A node whose state is DrillPassed
// gets DrillFailed if there is a problem with it.
func JudgeDrill(nodes []DrilledNode, kill Verdict) Verdict {
	labels := listing.NodeLabels(nodes, func(n DrilledNode) (name, id string) { return n.Name, n.ID })

	var problems []OrderProblem
	for i, node := range nodes {
		node.Name = labels[i] // for the texts
		found := node.judge()
		attribute(found, nodes[i].Name, node.ID)
		problems = append(problems, found...)
	}

	// A real kill would have these problems too. Its warnings about a person's statements and processes do not apply.
	for _, p := range kill.Problems {
		isKnown := slices.ContainsFunc(problems, func(q OrderProblem) bool {
			return q.Kind == p.Kind && q.Node == p.Node && q.NodeID == p.NodeID
		})
		if !isKnown && (kill.failsFor(p) || p.Kind == ProblemRemovedNode || p.Kind == ProblemSecondCluster) {
			problems = append(problems, p)
		}
	}
	slices.SortStableFunc(problems, func(a, b OrderProblem) int { return cmp.Compare(a.Kind.rank(), b.Kind.rank()) })

	verdict := Verdict{Over: true, Problems: problems}
	for _, p := range problems {
		if p.Kind.rule().effect == warns {
			continue
		}
		verdict.Over = false

		for i, node := range nodes {
			if node.Name == p.Node && node.ID == p.NodeID && node.State == DrillPassed {
				nodes[i].State = DrillFailed
			}
		}
	}
	return verdict
}

func (n DrilledNode) judge() (problems []OrderProblem) {
	switch n.State {
	case DrillStopped:
		return nil
	case DrillSilent:
		return []OrderProblem{ProblemNodeSilent.at(n.Name)}
	case DrillOutdated:
		return []OrderProblem{{Kind: ProblemNodeOutdated, Node: n.Name, Text: n.Name + " is too old to take part in drills",
			Hint: "kills still reach older nodes, but you must upgrade them to test them"}}
	}

	for _, stream := range []*DrilledStream{n.Kill, n.Deadline} {
		if p, found := stream.judge(n.Name); found && !slices.Contains(problems, p) {
			problems = append(problems, p)
		}
	}
	return problems
}

func (s *DrilledStream) judge(node string) (p OrderProblem, found bool) {
	notProven := func(why, hint string) OrderProblem {
		p := ProblemNotVerified.at(node)
		p.Text += " (" + why + ")"
		p.Hint = hint
		return p
	}
	const hintLog = "run the drill again; if it still fails, check the agent's log and `curfew status`" + phrase.On +
		"that host"

	switch {
	case s == nil:
		return notProven("a stream is missing", hintLog), true
	case s.GateOpen:
		return ProblemDataAfterEnd.at(node), true
	case s.Error != "":
		return notProven(s.Error, hintLog), true
	case !slices.Contains(s.Layers, "gate"):
		return notProven("the node only enforces in user space",
			"run `curfew doctor`"+phrase.On+"that host, fix the problems it reports, and set enforcement: kernel"), true
	case s.BytesAfterEnd > 0:
		return ProblemDataAfterEnd.at(node), true
	case !s.Verified:
		return notProven("the kernel didn't confirm that the sockets are gone", hintLog), true
	}
	return p, false
}
