// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	rules "github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Majority says whether more than half of the nodes answer. This node counts, and removed nodes don't. From three nodes
// on, stopped nodes count too, because they may have started again out of reach and formed a majority of their own.
// test/oracles/models/majority.pml shows that.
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
	mu      sync.Mutex
	self    string
	known   map[string]bool // the other nodes that this one saw running and didn't see stop
	members []string        // the other nodes in any state
	first   bool            // Have at the start, which is not reported to Host.MajorityChanged
	now     Majority

	counted map[string]bool // the voters at the last count
}

// newQuorum begins without a majority, unless this is the only node.
func newQuorum(self string, peers []string, states map[string]MemberState, now session.Instant) *quorum {
	q := &quorum{self: self, known: map[string]bool{}}
	for _, p := range peers {
		if p != self {
			q.known[p] = true
		}
	}
	q.setMembersLocked(states)

	q.counted = q.votersLocked()
	q.first = len(q.counted) == 0
	q.now = Majority{Have: q.first, Since: now, Known: len(q.counted) + 1, Reachable: 1}
	return q
}

func (q *quorum) setMembersLocked(states map[string]MemberState) {
	q.members = slices.DeleteFunc(slices.Collect(maps.Keys(states)), func(name string) bool { return name == q.self })
}

// votersLocked returns the other nodes that count toward a majority.
func (q *quorum) votersLocked() map[string]bool {
	all := maps.Clone(q.known)
	for _, name := range q.members {
		all[name] = true
	}

	// One of two nodes is no majority, so neither could ever be stopped for maintenance.
	if len(all)+1 < rules.MinMembers {
		return maps.Clone(q.known)
	}
	return all
}

// update updates the known nodes.
func (q *quorum) update(states map[string]MemberState) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.setMembersLocked(states)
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
	q.members = slices.DeleteFunc(q.members, func(name string) bool { return name == node })
}

// count counts the nodes that answered within a time. answered returns the time of a node's last answer, or zero.
func (q *quorum) count(now session.Instant, within time.Duration, answered func(node string) session.Instant) Majority {
	q.mu.Lock()
	defer q.mu.Unlock()
	voters := q.votersLocked()
	times := make([]session.Instant, 0, len(voters))
	reachable := 1
	for name := range voters {
		at := answered(name)
		if times = append(times, at); at != 0 && now.Sub(at) <= within {
			reachable++
		}
	}
	changed := !maps.Equal(voters, q.counted)
	q.counted = voters
	q.now.Known = len(voters) + 1
	q.now.Reachable = reachable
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

// others returns how many nodes there are besides this one, without the stopped ones.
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
