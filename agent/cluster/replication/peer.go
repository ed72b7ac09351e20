// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// peer is another node.
type peer struct {
	name   string
	outbox *outbox

	announced atomic.Pointer[announcement] // the last announcement that is over, until a kill takes it

	mu    sync.Mutex
	state MemberState
	// toldSince is the instant from which the outbox has got every change. Zero: it does not get them yet.
	toldSince session.Instant

	// Announcements that are under way: see bulk.go.
	announcing      int
	announcingSince session.Instant // none of them is older

	// Reported by the peer.
	boot, epoch uint64
	sessions    int
	connections int

	// Clock exchanges: see exchange.go.
	asked      [8]session.Instant // the start of exchanges without an answer
	probed     session.Instant    // the start of the last exchange
	answeredAt session.Instant    // the last answer
	burst      int                // remaining exchanges in a row
	trip       time.Duration
	skew       time.Duration // of the wall clocks
	skewed     bool

	received window

	// Comparisons of sessions: see sync.go.
	appeared bool            // a comparison is due
	notUntil session.Instant // but not before this instant
	failing  bool            // the last comparison failed: see retryLoop
	synced   session.Instant // the last complete comparison

	// See informed.go.
	comparedFrom session.Instant // the start of the last complete comparison
	silentUntil  session.Instant // the first answer after the last silence
}

func newPeer(name string) *peer { return &peer{name: name, outbox: newOutbox(), state: Absent} }

// roundTrip returns the round trip to the peer, or zero if it is unknown.
func (p *peer) roundTrip() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.trip
}

// currentState returns the state of the peer.
func (p *peer) currentState() MemberState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// appearLocked makes a comparison due at once.
func (p *peer) appearLocked() { p.appeared, p.failing, p.notUntil = true, false, 0 }

func (p *peer) roundCompleted(began, now session.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.synced, p.failing = now, false
	p.comparedFrom = max(p.comparedFrom, began)
	if began < p.silentUntil { // too early to count as news
		p.appeared = true
	}
}

// roundAgain makes the next comparison due at an instant.
func (p *peer) roundAgain(at session.Instant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.appeared, p.notUntil, p.failing = true, at, false
}

func (p *peer) roundFailed() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.appeared, p.failing = true, !p.appeared // if the peer has appeared again meanwhile, compare again at once
}

// wasCompared reports whether a comparison with the peer was ever complete.
func (p *peer) wasCompared() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.synced != 0
}

func (p *peer) isFailing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failing
}

// origin returns the clock of the peer. It returns false if the peer has not reported it yet.
func (p *peer) origin() (session.Origin, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return session.Origin{Node: p.name, Boot: p.boot}, p.boot != 0
}

// introduce notes the boot of the peer's host and the epoch of its engine, and reports whether they are new. Each epoch has item
// numbers of its own.
func (p *peer) introduce(boot, epoch uint64) (news bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if boot == p.boot && epoch == p.epoch {
		return false
	}
	if p.epoch != 0 && p.state.reachable() {
		p.appearLocked()
	}
	p.boot, p.epoch = boot, epoch
	p.burst = newPeerBurst
	p.received = window{}
	return true
}

// window remembers the items received from a peer, so that repeated ones are not applied again. That only saves work.
type window struct {
	pending map[uint64]bool
	done    map[uint64]bool
	order   []uint64 // of done
}

const windowSize = 8192

// begin reports whether an item must be applied, and whether it was applied before.
func (w *window) begin(number uint64) (apply, done bool) {
	if w.done[number] {
		return false, true
	}
	if w.pending[number] {
		return false, false
	}
	if w.pending == nil {
		w.pending, w.done = map[uint64]bool{}, map[uint64]bool{}
	}
	w.pending[number] = true
	return true, false
}

// end notes whether an item was applied.
func (w *window) end(number uint64, done bool) {
	delete(w.pending, number)
	if !done || w.done[number] || w.done == nil {
		return
	}
	w.done[number] = true
	if w.order = append(w.order, number); len(w.order) > windowSize {
		delete(w.done, w.order[0])
		w.order = w.order[1:]
	}
}
