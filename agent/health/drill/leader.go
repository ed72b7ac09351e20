// SPDX-License-Identifier: Apache-2.0

//go:build linux

package drill

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/gateway/fleet"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

const (
	// answerTimeout is how long a node may take to answer, beyond the time that the question gives it.
	answerTimeout = time.Second
	// shortestLife and longestLife limit the time to the deadline of the second session. It is as short as the nodes allow.
	shortestLife = time.Second
	longestLife  = 5 * time.Second
	// repeatAfter is the pause before a drill that was disturbed is repeated.
	repeatAfter = time.Second
	// longestAttempt is what a repeat can take if each step runs into its timeout.
	longestAttempt = 40 * time.Second
	// maxError limits the text from a node, in bytes.
	maxError = 160
)

const hintRepeated = "an upgrade or another kill can cause this; if there was neither, check that node's log"

var askToDrill = fanout.Question[question, api.DrilledStream]{Topic: "drill"}

// Config is what a Leader needs.
type Config struct {
	State string // the agent's state directory
	Table *session.Table
	Clock session.Clock
	Log   *slog.Logger

	Participant *Participant
	Orders      kill.Doer
	Fanout      *fanout.Fanout
	Fleet       *fleet.Fleet
	Recorder    *audit.Recorder
}

// Leader leads drills. It is safe for concurrent use.
type Leader struct {
	Config
	self roster.Member
	turn chan struct{} // has room for one: a drill is running
}

// NewLeader returns a Leader, and publishes the last result from the disk. It also makes Config.Participant answer all
// leaders.
func NewLeader(c Config) *Leader {
	l := &Leader{Config: c, self: c.Fanout.Members.Self(), turn: make(chan struct{}, 1)}
	askToDrill.Handle(c.Fanout, c.Participant.answer)
	l.restore()
	return l
}

// Drill carries out a drill, after those that are running. Once it has begun, it ignores the end of ctx, so that it
// leaves no session behind. Whatever fails is in the verdict.
func (l *Leader) Drill(ctx context.Context, by api.Caller) (api.DrillResult, error) {
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return api.DrillResult{}, ctx.Err()
	}

	began := l.Clock.Boot()
	res := api.DrillResult{Time: l.Clock.Wall(), Node: l.self.Name}

	deadline, isLimited := ctx.Deadline()
	ctx = context.WithoutCancel(ctx)

	var disturbed bool
	res.Nodes, res.Verdict, disturbed = l.attempt(ctx, by)
	if disturbed && (!isLimited || time.Until(deadline) > longestAttempt) {
		repeated := api.OrderProblem{Kind: api.ProblemDrillRepeated, Hint: hintRepeated,
			Text: "the drill was run again after: " + listing.Shorten(res.Verdict.String(), maxFailures)}

		time.Sleep(repeatAfter)
		res.Nodes, res.Verdict, _ = l.attempt(ctx, by)
		res.Verdict.Problems = append(res.Verdict.Problems, repeated)
	}
	res.Took = api.Seconds(l.Clock.Boot().Sub(began))
	res.OnlyMember = l.Fanout.Members.OnlyMember()

	last := l.summarize(res, by)
	summary := describe(last)
	if res.Verdict.Has(api.ProblemDrillRepeated) {
		summary += "; this was the second attempt, because the first was interrupted"
	}
	if err := l.Recorder.Drilled(res, summary, by); err != nil {
		res.Verdict.Problems = append(res.Verdict.Problems, api.OrderProblem{Kind: api.ProblemNotRecorded,
			Text: "this drill is missing from the audit log: " + err.Error(), Hint: "see: curfew status"})
	}
	l.keep(last)
	return res, nil
}

// attempt tests a kill and a deadline once. Disturbed means that it has failed by disturbances alone.
func (l *Leader) attempt(ctx context.Context, by api.Caller) (_ []api.DrilledNode, _ api.Verdict, disturbed bool) {
	r := &run{Leader: l, nodes: map[roster.ID]*api.DrilledNode{}}
	kill := r.carryOut(ctx, by)

	nodes := r.list()
	verdict := api.JudgeDrill(nodes, kill)
	return nodes, verdict, !verdict.Over && !kill.Failed() && !slices.ContainsFunc(nodes, hasRealFailure)
}

// hasRealFailure reports whether a node has failed by more than a disturbance. A repeat must not hide that.
func hasRealFailure(node api.DrilledNode) bool {
	if node.State != api.DrillFailed {
		return node.State == api.DrillSilent
	}

	disturbed := false
	for _, s := range []*api.DrilledStream{node.Kill, node.Deadline} {
		switch {
		case s == nil:
		case s.GateOpen, s.BytesAfterEnd > 0, !s.Disturbed && (s.Error != "" || !s.Verified):
			return true
		default:
			disturbed = disturbed || s.Disturbed
		}
	}
	return !disturbed
}

// run is a drill that is being carried out.
type run struct {
	*Leader
	nodes map[roster.ID]*api.DrilledNode // DrillPassed until the verdict
}

// carryOut tests a kill, and then a deadline. It returns the verdict on the kill.
func (r *run) carryOut(ctx context.Context, by api.Caller) api.Verdict {
	s, err := r.create(maxAge)
	if err != nil {
		r.node(r.self).Kill = &api.DrilledStream{Error: err.Error()}
		return api.Verdict{}
	}

	q := question{Session: s.ID, Kill: true}
	slowest := r.open(ctx, q)

	// The nodes measure while the kill waits for its proof, which can take seconds with a silent node.
	q.Killed = session.OriginTime(r.Clock.Boot())
	var reporting sync.WaitGroup
	reporting.Go(func() { r.collect(ctx, q, 0) })
	req := api.KillRequest{Session: s.ID.String(), Reason: "drill"}
	kill := r.Orders.Do(ctx, kill.Request{Kind: kill.Kill, Params: req, By: by, Drill: true})
	reporting.Wait()

	life := min(max(4*slowest, shortestLife), longestLife)
	if s, err = r.create(life); err != nil {
		r.node(r.self).Deadline = &api.DrilledStream{Error: err.Error()}
	} else {
		q = question{Session: s.ID}
		r.open(ctx, q)
		r.collect(ctx, q, life)
	}
	return r.takeKill(kill)
}

// create adds a session to the table of all nodes. Its key is random, so no client has it.
func (r *run) create(life time.Duration) (session.Session, error) {
	if err := r.Participant.Ready(); err != nil {
		return session.Session{}, err
	}

	s := session.Session{ID: session.NewID(), Method: session.MethodDrill}
	s.Identity = session.Identity{Issuer: session.MethodDrill, Subject: "drill " + s.ID.Short()}
	_, _ = rand.Read(s.Key[:]) // it never fails
	return r.Table.Create(s, life)
}

// open has the nodes open their streams. It returns the time that the slowest answer has taken.
func (r *run) open(ctx context.Context, q question) (slowest time.Duration) {
	began := r.Clock.Boot()
	r.ask(ctx, q, openTimeout, func(slot **api.DrilledStream, answer api.DrilledStream) {
		if answer.Error != "" {
			*slot = &answer
			return
		}
		slowest = r.Clock.Boot().Sub(began)
	})
	return slowest
}

// collect notes how the streams have ended. Life is the time until then.
func (r *run) collect(ctx context.Context, q question, life time.Duration) {
	q.Report = true
	r.ask(ctx, q, life+endTimeout, func(slot **api.DrilledStream, answer api.DrilledStream) {
		if *slot == nil { // otherwise it has the error of open
			*slot = &answer
		}
	})
}

// ask asks all members but those that have failed to answer. It calls use for one answer at a time.
func (r *run) ask(ctx context.Context, q question, patience time.Duration,
	use func(slot **api.DrilledStream, answer api.DrilledStream)) {
	ctx, cancel := context.WithTimeout(ctx, patience+answerTimeout)
	defer cancel()

	takesPart := func(m roster.Member) bool {
		node := r.nodes[m.ID]
		return node == nil || node.State == api.DrillPassed || node.State == api.DrillStopped
	}

	for reply := range askToDrill.Ask(ctx, r.Fanout, r.Fanout.Members.Select(takesPart), q) {
		switch {
		case reply.Stopped() && r.nodes[reply.ID] != nil: // if it has stopped just now, the verdict misses its streams
		case reply.Stopped():
			r.node(reply.Member).State = api.DrillStopped
		case reply.Silent():
			r.node(reply.Member).State = api.DrillSilent
		default:
			node := r.node(reply.Member)
			node.State = api.DrillPassed

			slot := &node.Deadline
			if q.Kill {
				slot = &node.Kill
			}
			reply.Answer.Error = listing.Shorten(reply.Answer.Error, maxError)
			use(slot, reply.Answer)
		}
	}
}

// takeKill adds the members that only the kill has named, and returns its verdict.
func (r *run) takeKill(kill kill.Result) api.Verdict {
	if kill.Verdict == nil {
		r.node(r.self).Kill = &api.DrilledStream{Error: "the kill was refused: " + kill.Problems()}
		return api.Verdict{}
	}

	for _, n := range kill.Nodes {
		isNew := r.nodes[roster.ID(n.ID)] == nil // if it has just joined, the verdict misses its streams
		node := r.node(roster.Member{ID: roster.ID(n.ID), Name: n.Name})
		switch {
		case n.State == api.KillPassed, n.Stopped && isNew:
			node.State = api.DrillStopped
		case n.State == api.KillSilent && node.State != api.DrillStopped:
			node.State = api.DrillSilent
		}
	}

	for i, p := range kill.Verdict.Problems {
		if p.Node == "" && p.Kind != api.ProblemRemovedNode {
			kill.Verdict.Problems[i].Node = r.self.Name
			kill.Verdict.Problems[i].NodeID = string(r.self.ID)
		}
	}
	return *kill.Verdict
}

func (r *run) node(m roster.Member) *api.DrilledNode {
	if r.nodes[m.ID] == nil {
		r.nodes[m.ID] = &api.DrilledNode{ID: string(m.ID), Name: m.Name, State: api.DrillPassed}
	}
	return r.nodes[m.ID]
}

// list returns this node, and then the others by name.
func (r *run) list() []api.DrilledNode {
	self := r.node(r.self)
	list := []api.DrilledNode{*self}
	for _, node := range r.nodes {
		if node != self {
			list = append(list, *node)
		}
	}

	slices.SortFunc(list[1:], func(a, b api.DrilledNode) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return list
}
