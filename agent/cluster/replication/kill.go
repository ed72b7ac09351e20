// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// NodeKill is the result of a kill at a node.
type NodeKill struct {
	Node  string
	State MemberState

	Sessions   int           // that the node was asked to end
	Acked      int           // of these, ended and stored at the node
	AckedAfter time.Duration // from the start to the last acknowledgement
	Reported   int           // of these, sessions whose connections the node has reported

	Destroyed, Gone, Left int           // connections at the node: see Outcome
	Verified              bool          // see Outcome
	Took                  time.Duration // at the node, from the order to the report
	Err                   string        // an error at the node

	Statements        session.Statements // see Outcome
	StatementsChecked bool               // Statements is complete; never for a node of an older version

	// Silent is set if the node did not answer for all sessions in time. The orders are still sent until it acknowledges
	// them.
	Silent bool
}

// Kill makes all nodes end sessions that have ended on this one, and returns the results by name. It waits until all nodes have
// answered or ctx is done; without a deadline it waits for KillTimeout. It does not wait for nodes that are dead or
// stopped at the beginning, or leave. They are in the results as silent.
func (e *Engine) Kill(ctx context.Context, ids []session.ID) []NodeKill {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, KillTimeout)
		defer cancel()
	}
	t := e.newKill(ids)
	e.kills.add(t)
	defer e.kills.remove(t)
	var ordering sync.WaitGroup
	defer ordering.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, n := range t.nodes {
		if t.bulk != nil && !n.lost {
			ordering.Go(func() { t.orderBulk(ctx, n.peer) })
		} else {
			t.feed(n.peer)
		}
	}
	for !t.finished() {
		select {
		case <-t.changed:
		case <-ctx.Done():
			return t.results()
		}
	}
	return t.results()
}

// killTask is a kill that is under way.
type killTask struct {
	engine  *Engine
	number  uint64
	start   session.Instant
	over    atomic.Bool      // Kill has returned
	records []session.Record // of the ended sessions
	bulk    *bulk            // the same ends; or nil
	changed chan struct{}

	mu    sync.Mutex
	nodes map[string]*killNode
}

type killNode struct {
	NodeKill
	peer  *peer
	next  int             // index of the first record that was not put into the outbox
	parts map[uint64]bool // the received parts of the node's report
	lost  bool            // do not wait for the node
}

// killWindow is the largest number of orders of a kill in the outbox of a node.
const killWindow = 1024

func (e *Engine) newKill(ids []session.ID) *killTask {
	t := &killTask{engine: e, number: rand.Uint64() | 1, start: e.cfg.Clock.Boot(),
		changed: make(chan struct{}, 1), nodes: map[string]*killNode{}}
	t.records = slices.DeleteFunc(e.cfg.Table.Records(ids), func(r session.Record) bool { return r.Revoked == nil })
	ended := make([]session.ID, len(t.records))
	for i := range t.records {
		ended[i] = t.records[i].ID
	}
	t.bulk = newBulk(t.start, ended, func(i int) *session.End { return t.records[i].Revoked })
	for _, p := range e.allPeers() {
		t.nodes[p.name] = &killNode{peer: p, parts: map[uint64]bool{}, lost: !p.currentState().reachable(),
			Node: p.name, Sessions: len(t.records), Verified: true, StatementsChecked: true}
	}
	return t
}

// feed puts more orders into the outbox of a node.
func (t *killTask) feed(p *peer) {
	t.mu.Lock()
	n := t.nodes[p.name]
	from, to := n.next, min(n.Acked+killWindow, len(t.records))
	if n.lost || to <= from {
		t.mu.Unlock()
		return
	}
	n.next = to
	t.mu.Unlock()
	now := t.engine.cfg.Clock.Boot()
	for i := from; i < to; i++ {
		r := &t.records[i]
		key := outboxKey{kind: wire.Item_KILL, id: r.ID, n: t.number}
		t.engine.put(p, key, encodeKill(t.number, r), now, t, nil)
		p.outbox.replace(sessionKey(r.ID), key) // afterwards: Confirm must always find one of them
	}
}

// acked notes that a node has acknowledged one more order.
func (t *killTask) acked(p *peer) {
	t.mu.Lock()
	n := t.nodes[p.name]
	n.Acked++
	n.AckedAfter = t.engine.cfg.Clock.Boot().Sub(t.start)
	more := n.Acked+killWindow >= n.next+killWindow/4
	t.mu.Unlock()
	if more {
		t.feed(p)
	}
	wait.Wake(t.changed)
}

// reported adds a report of a node.
func (t *killTask) reported(node string, r *wire.Report) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.nodes[node]
	if n == nil || n.parts[r.Part] {
		return
	}
	n.parts[r.Part] = true
	n.Reported = min(n.Reported+int(r.Covered), n.Sessions)
	n.Destroyed, n.Gone, n.Left = n.Destroyed+int(r.Destroyed), n.Gone+int(r.Gone), n.Left+int(r.Left)
	n.Verified = n.Verified && !r.Unverified
	n.Statements.Cancelled += int(r.StatementsCancelled)
	n.Statements.MayRun += int(r.StatementsMayRun)
	n.StatementsChecked = n.StatementsChecked && r.StatementsChecked
	n.Took = max(n.Took, time.Duration(r.Took))
	n.Err = cmp.Or(n.Err, r.Error)
	wait.Wake(t.changed)
}

func (n *killNode) answered() bool { return n.Acked == n.Sessions && n.Reported == n.Sessions }

// finished reports whether all nodes have answered or left.
func (t *killTask) finished() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, n := range t.nodes {
		if !n.lost && !n.answered() && n.peer.currentState() != Left {
			return false
		}
	}
	return true
}

func (t *killTask) results() []NodeKill {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := make([]NodeKill, 0, len(t.nodes))
	for _, n := range t.nodes {
		n.State, n.Silent = n.peer.currentState(), !n.answered()
		n.Verified = n.Verified && !n.Silent
		n.StatementsChecked = n.StatementsChecked && !n.Silent
		list = append(list, n.NodeKill)
	}
	slices.SortFunc(list, func(a, b NodeKill) int { return cmp.Compare(a.Node, b.Node) })
	if slices.ContainsFunc(list, func(n NodeKill) bool { return n.Silent }) {
		t.engine.cfg.Counts.Inc(CountKillsSilent)
	}
	return list
}

// kills are the running kills.
type kills struct {
	mu    sync.Mutex
	tasks map[uint64]*killTask
}

func (k *kills) add(t *killTask) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tasks[t.number] = t
}

func (k *kills) remove(t *killTask) {
	k.mu.Lock()
	delete(k.tasks, t.number)
	k.mu.Unlock()
	t.over.Store(true)
	for _, n := range t.nodes {
		n.peer.outbox.clean()
	}
}

// report passes a report to its kill, if that is still running.
func (k *kills) report(node string, r *wire.Report) {
	k.mu.Lock()
	t := k.tasks[r.Kill]
	k.mu.Unlock()
	if t != nil {
		t.reported(node, r)
	}
}

// wake makes running kills check the membership again.
func (k *kills) wake() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, t := range k.tasks {
		wait.Wake(t.changed)
	}
}
