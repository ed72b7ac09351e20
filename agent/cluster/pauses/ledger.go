// SPDX-License-Identifier: Apache-2.0

// Package pauses determines how much time a host missed. The boot clock of a paused virtual machine stands still, so
// only other clocks can reveal the pause:
//
//   - The boot clocks of other nodes kept advancing (witness.go), which proves the pause (verdict.go). The host
//     announces it, and all nodes account for it whenever they convert an earlier reading of the host's clock.
//   - The wall clock jumps forward when the time service corrects it (steps.go). Because the jump could also be a
//     mistake, the host only suspends sessions, and only if no other node contradicts it.
//
// Readings are never rewritten, so stored sessions and messages mean the same thing to all releases. The package
// doesn't send or terminate anything itself.
package pauses

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// maxClocks limits the other clocks whose pauses a ledger keeps.
const maxClocks = 1024

// Ledger has what a host knows about its own pauses, and about those of other nodes. It is safe for concurrent use.
type Ledger struct {
	self    session.Origin
	clock   session.Clock
	changed chan struct{} // has room for one: there is something to store or to apply

	mu        sync.RWMutex
	own       List
	others    map[session.Origin]List
	news      bool                // others has changed: see TakeNews
	witnesses map[string]*witness // by node
	wallBase  time.Duration       // the wall clock minus the boot clock, after the last step; NewWatcher sets it
	steps     []step
	version   int // changes with own and steps
}

// NewLedger returns an empty ledger. Self is zero without a cluster.
func NewLedger(self session.Origin, clock session.Clock) *Ledger {
	return &Ledger{self: self, clock: clock, changed: make(chan struct{}, 1),
		others: map[session.Origin]List{}, witnesses: map[string]*witness{}}
}

// Own returns the pauses of this host.
func (l *Ledger) Own() List {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.own
}

// Of returns the pauses of another clock.
func (l *Ledger) Of(o session.Origin) List {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.others[o]
}

// Missed returns the time that another clock has missed since a reading. It makes up for jumps that nothing has
// explained yet, so that these move no deadline.
func (l *Ledger) Missed(o session.Origin, reading session.Instant) time.Duration {
	l.mu.RLock()
	defer l.mu.RUnlock()

	missed := l.others[o].Since(reading)
	if w := l.witnessLocked(o); w != nil && reading <= w.Unexplained.At {
		missed += w.Unexplained.Length
	}
	return missed
}

// Learn takes over what a third node knows about a clock that this one has never measured.
func (l *Ledger) Learn(o session.Origin, list List) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if o != l.self && l.witnessLocked(o) == nil && list.extends(l.others[o]) {
		l.setLocked(o, list)
	}
}

// TakeNews reports whether the pauses of other clocks have changed since the last call.
func (l *Ledger) TakeNews() bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	news := l.news
	l.news = false
	return news
}

func (l *Ledger) setLocked(o session.Origin, list List) {
	for other := range l.others {
		if len(l.others) < maxClocks {
			break
		}
		if l.witnessLocked(other) == nil {
			delete(l.others, other)
		}
	}

	l.others[o] = list
	l.news = true
	l.wake()
}

// wake tells the Watcher of a change.
func (l *Ledger) wake() { wait.Wake(l.changed) }
