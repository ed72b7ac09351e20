// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
)

// DrillResult is the result of a drill: a kill and a deadline, each with a stream through every node.
type DrillResult struct {
	Time time.Time `json:"time"` // when it began
	Node string    `json:"node"` // that has led it
	Took Seconds   `json:"took_seconds"`
	// Nodes has all members, that node first. It has only that node if the drill could not begin.
	Nodes   []DrilledNode `json:"nodes"`
	Verdict Verdict       `json:"verdict"` // `over` means that the drill has passed

	OnlyMember string `json:"only_member,omitempty"` // as in KillResult
}

// Values of DrilledNode.State.
const (
	DrillPassed   = "passed"
	DrillFailed   = "failed"   // the verdict says why
	DrillSilent   = "silent"   // it has not answered
	DrillOutdated = "outdated" // its release is too old to take part
	DrillStopped  = "stopped"  // it serves nobody; the verdict says whether a kill can pass it over
)

// DrilledNode is the result of a drill at one node.
type DrilledNode struct {
	Name  string `json:"name"`
	State string `json:"state"`
	// Kill and Deadline are nil if the node has not reported on that stream.
	Kill     *DrilledStream `json:"kill,omitempty"`
	Deadline *DrilledStream `json:"deadline,omitempty"`

	ID string `json:"id,omitempty"` // as in KilledNode
}

// DrilledStream says how a stream of a drill has ended. Times count from the start of the kill, or from the deadline.
type DrilledStream struct {
	Bytes uint64 `json:"bytes"` // that have passed, in both directions
	// BytesAfterEnd were sent after the node had ended the session, and have arrived. There must be none.
	BytesAfterEnd uint64  `json:"bytes_after_end"`
	LastByte      Seconds `json:"last_byte_seconds"` // until the last byte arrived; 0: it came before
	Closed        Seconds `json:"closed_seconds"`    // until both ends saw the end
	// Verified and Layers are as in KillResult.
	Verified bool     `json:"verified"`
	Layers   []string `json:"layers,omitempty"`
	// GateOpen means that a test of the gate alone, without the relay, has got payload through.
	GateOpen bool `json:"gate_open,omitempty"`
	// Error says why the stream could not be opened or measured. The figures mean nothing then.
	Error string `json:"error,omitempty"`
	// Disturbed means that an upgrade or another kill may have caused Error. The leader may then repeat the drill.
	Disturbed bool `json:"disturbed,omitempty"`
}

// LastDrill sums up a drill.
type LastDrill struct {
	// Number is one more than that of the drill before. It orders drills, whatever the clocks say.
	Number   uint64    `json:"number"`
	Time     time.Time `json:"time"`
	Node     string    `json:"node"` // that has led it
	By       string    `json:"by"`
	Passed   bool      `json:"passed"`
	Nodes    int       `json:"nodes"`              // that have passed
	Failures string    `json:"failures,omitempty"` // for people; a long text is cut short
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
		return []OrderProblem{{Kind: ProblemNodeOutdated, Node: n.Name, Text: n.Name + " is too old to take part",
			Hint: "kills still reach older nodes; upgrade them to test them"}}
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
	const hintLog = "repeat the drill; if it fails again, see `curfew status`" + phrase.On + "that host, and its log"

	switch {
	case s == nil:
		return notProven("a stream is missing", hintLog), true
	case s.GateOpen:
		return ProblemDataAfterEnd.at(node), true
	case s.Error != "":
		return notProven(s.Error, hintLog), true
	case !slices.Contains(s.Layers, "gate"):
		return notProven("it enforces in user space only",
			"run `curfew doctor`"+phrase.On+"that host, correct what it shows, and set enforcement: kernel"), true
	case s.BytesAfterEnd > 0:
		return ProblemDataAfterEnd.at(node), true
	case !s.Verified:
		return notProven("the kernel has not confirmed that the sockets are gone", hintLog), true
	}
	return p, false
}
