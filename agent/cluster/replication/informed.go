// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// A node may end a session for lack of activity or revalidation only while it is informed: see
// session.Table.SetInformedUntil. test/oracles/models/news.pml shows that each of these rules is needed:
//
//  1. A node hears a peer that answers, once it has compared sessions with it after their last silence.
//  2. It is informed while it hears a majority of all members. Waiting for all would let one lost host keep every idle
//     session. Stopped members count, because they may have started again out of reach.
//  3. Nodes find each other one by one after an outage. So a new majority first waits a while for the other members.

// regroupTime is how long a new majority waits for the other members.
const regroupTime = 30 * time.Second

// hearing is the present period in which this node hears a majority. Only updateInformed uses it.
type hearing struct {
	since, until session.Instant
	regrouped    bool
}

// silenceLimit returns the longest time between two answers of a peer that is heard. Many peers are asked in turn.
func (e *Engine) silenceLimit() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return answerTimeout + time.Duration(len(e.peers))*probeEvery
}

// endSilence is called before an answer is noted. After a silence it makes a comparison due, and returns true.
func (p *peer) endSilence(now session.Instant, limit time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	last := max(p.answeredAt, p.comparedFrom)
	if last != 0 && now.Sub(last) <= limit {
		return false
	}

	p.silentUntil = now
	if last != 0 || p.failing { // otherwise the first comparison is already due or under way
		p.appearLocked()
	}
	return true
}

// heardAt returns until when this node has the news of a peer, or zero.
func (p *peer) heardAt() session.Instant {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.comparedFrom < p.silentUntil {
		return 0
	}
	return max(p.answeredAt, p.comparedFrom)
}

// hearsMajority returns until when this node hears a majority without further answers, or zero. It also reports
// whether it hears all members.
func (e *Engine) hearsMajority(now session.Instant) (until session.Instant, all bool) {
	peers := e.allPeers()
	limit := e.silenceLimit()

	var heard []session.Instant
	stopped := 0
	for _, p := range peers {
		if p.currentState() == Left {
			stopped++
		} else if at := p.heardAt(); at != 0 && now.Sub(at) < limit {
			heard = append(heard, at)
		}
	}

	members := len(peers) + 1
	needed := members / 2 // besides this node
	if 2*stopped == members {
		needed-- // the stopped half cannot become a majority
	}

	all = len(heard) == len(peers)
	switch {
	case needed == 0:
		return session.Forever, all
	case len(heard) < needed:
		return 0, false
	}
	slices.Sort(heard)
	return heard[len(heard)-needed].Add(limit), all
}

// updateInformed tells the table until when this node is informed. New calls it, and then only quorumLoop.
func (e *Engine) updateInformed() {
	now := e.cfg.Clock.Boot()
	until, all := e.hearsMajority(now)

	h := &e.hearing
	if now >= h.until {
		*h = hearing{since: now}
	}
	h.until = until
	h.regrouped = h.regrouped || all || now.Sub(h.since) >= regroupTime

	if !h.regrouped {
		until = 0
	}
	e.cfg.Table.SetInformedUntil(until)
}
