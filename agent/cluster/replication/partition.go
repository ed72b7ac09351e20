// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Majority says whether more than half of the nodes answer. This node counts. Nodes that left or were removed do not count.
type Majority struct {
	Have      bool
	Since     session.Instant // the last change of Have; if Have is false, when the last majority answered
	Known     int             // all nodes
	Reachable int             // nodes that answer
}

const (
	majorityEvery = time.Second
	// answerTimeout is how long a node may take to answer a clock message.
	answerTimeout = 4 * time.Second
	// longTurn limits the time between two clock messages to a node. In larger clusters a live link counts as an answer.
	longTurn = 3 * time.Second
)

// quorum counts the nodes that answer.
type quorum struct {
	mu    sync.Mutex
	self  string
	known map[string]bool // without this node
	first bool            // Have at the start, which is not reported to Host.MajorityChanged
	now   Majority

	counted map[string]bool // known at the last count
}

// newQuorum begins without a majority, unless this is the only node.
func newQuorum(self string, peers []string, now session.Instant) *quorum {
	q := &quorum{self: self, known: map[string]bool{}}
	for _, p := range peers {
		if p != self {
			q.known[p] = true
		}
	}
	q.first, q.counted = len(q.known) == 0, maps.Clone(q.known)
	q.now = Majority{Have: q.first, Since: now, Known: len(q.known) + 1, Reachable: 1}
	return q
}

// update updates the known nodes.
func (q *quorum) update(states map[string]MemberState) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for name, state := range states {
		switch {
		case name == q.self:
		case state == Left:
			delete(q.known, name)
		case state.reachable() && len(q.known) < maxPeers:
			q.known[name] = true
		}
	}
}

func (q *quorum) forget(node string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.known, node)
}

// count counts the nodes that answered within a time. answered returns the time of a node's last answer, or zero.
func (q *quorum) count(now session.Instant, within time.Duration, answered func(node string) session.Instant) Majority {
	q.mu.Lock()
	defer q.mu.Unlock()
	times := make([]session.Instant, 0, len(q.known))
	reachable := 1
	for name := range q.known {
		at := answered(name)
		if times = append(times, at); at != 0 && now.Sub(at) <= within {
			reachable++
		}
	}
	changed := !maps.Equal(q.known, q.counted)
	if changed {
		q.counted = maps.Clone(q.known)
	}
	q.now.Known, q.now.Reachable = len(q.known)+1, reachable
	switch have := 2*reachable > q.now.Known; {
	case have == q.now.Have:
	case have, changed: // after a join or a removal, old answers don't say when the majority was lost
		q.now.Have, q.now.Since = have, now
	default:
		slices.Sort(times)
		last := times[len(times)-q.now.Known/2] // a majority needs Known/2 others
		q.now.Have, q.now.Since = false, max(last, q.now.Since)
	}
	return q.now
}

// others returns how many nodes there are besides this one.
func (q *quorum) others() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.known)
}

func (q *quorum) get() Majority {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.now
}

// quorumLoop counts the nodes that answer, and calls Host.MajorityChanged for each change, until ctx is done.
func (e *Engine) quorumLoop(ctx context.Context) {
	reported := e.quorum.first
	last := e.cfg.Clock.Boot()
	var resumed session.Instant
	for sleepUntil(ctx, e.cfg.Clock, e.cfg.Clock.Boot().Add(majorityEvery), e.quorumWake) {
		e.countPauses()
		e.updateInformed()

		now := e.cfg.Clock.Boot()
		if now.Sub(last) > answerTimeout { // this host was suspended: give the others time to answer
			resumed = now
		}
		last = now
		turn := time.Duration(len(e.livePeers())) * probeEvery
		if resumed != 0 && now.Sub(resumed) < answerTimeout+turn {
			continue
		}
		m := e.quorum.count(now, answerTimeout+turn, func(node string) session.Instant { return e.answered(node, now, turn) })
		if m.Have != reported {
			reported = m.Have
			e.cfg.Host.MajorityChanged(m)
		}
	}
}

// answered returns the time of a node's last answer, or zero. turn is the time between two clock messages to a silent node.
func (e *Engine) answered(node string, now session.Instant, turn time.Duration) session.Instant {
	p := e.peer(node)
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if turn > longTurn && p.state == Alive {
		return now
	}
	return p.answeredAt
}

// Majority returns whether a majority answers.
func (e *Engine) Majority() Majority { return e.quorum.get() }
