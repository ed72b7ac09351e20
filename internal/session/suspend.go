// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"math"
	"time"
)

// Two ends follow from a lack of news: no activity, and no confirmation by the provider. A node that is cut off from its
// cluster lacks news about good sessions, too. So only an informed node ends a session for these reasons. Any other
// node suspends it: it cuts the connections and refuses new ones, but leaves the record as it is.
//
//	live --(timeout, not informed)--> suspended --(informed; or deadline, kill, ...)--> ended
//	  ^                                   |
//	  +--(later activity or confirmation)-+
//
// test/oracles/models/news.pml checks this rule. clockstep.go has a third reason for a suspension.

// ErrSuspended is in the error for a session that this node refuses, although it may live on at other nodes.
var ErrSuspended = errors.New("this node hasn't had an update on the session from its cluster for too long")

var errNoNews = Refuse(ReasonNoNews, ErrSuspended)

// Forever is an instant that never comes.
const Forever Instant = math.MaxInt64

// Suspension is a session whose connections on this node must end, although the session has not ended.
type Suspension struct {
	ID     ID
	Number uint64 // identified the session in the kernel; later connections get another one
	Conns  []*Connection
	Err    error // for the clients
}

// NotEnded reports whether the error of a lookup means that the session is live or suspended.
func NotEnded(err error) bool { return err == nil || errors.Is(err, ErrSuspended) }

// SetInformedUntil sets until when this node can rely on having the news of its cluster. The default is Forever. The
// time runs out by itself, so a process that was frozen does not act on what it knew before.
func (t *Table) SetInformedUntil(until Instant) {
	now := t.cfg.Clock.Boot()

	t.mu.Lock()
	t.informedUntil = until
	decide := t.undecided && t.informedLocked(now)
	if decide {
		t.undecided = false
	}
	t.mu.Unlock()

	if decide {
		t.eachLive(func(e *entry) {
			if now >= e.endsAt(t.grace) {
				t.rescheduleLocked(e, now)
			}
		})
	}
}

// Informed reports whether this node has the news of its cluster.
func (t *Table) Informed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.informedLocked(t.cfg.Clock.Boot())
}

func (t *Table) informedLocked(now Instant) bool { return now < t.informedUntil }

// Suspending reports whether this node is not informed, and has suspended a session for that reason.
func (t *Table) Suspending() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	some := t.undecided || len(t.overdue) > 0
	return some && !t.informedLocked(t.cfg.Clock.Boot())
}

// suspendLocked takes the connections away from a session. The caller must call the returned function after it has
// released the lock.
func (t *Table) suspendLocked(e *entry) func() {
	s := Suspension{ID: e.id, Number: e.number, Conns: e.currentConnections(), Err: errNoNews}
	if t.isSteppedOverLocked(e, t.cfg.Clock.Boot()) {
		s.Err = errClockStep
	}

	t.number++
	e.number = t.number // the kernel never opens the old one again
	t.followed.session(e.id)

	return func() {
		t.cfg.Observer.Suspended(s)
	}
}

// currentConnections leaves out the connections that a suspension has cut, and that are not detached yet.
func (e *entry) currentConnections() (list []*Connection) {
	for c := range e.conns {
		if c.number == e.number {
			list = append(list, c)
		}
	}
	return list
}

// touchInTimeLocked is entry.touch. In a cluster it ignores activity after the timeout, such as a request that still
// waits on a cut connection. That would bring a suspended session back.
func (t *Table) touchInTimeLocked(e *entry, at Instant) bool {
	if t.cfg.Peers != nil && at >= e.endsAt(t.grace) {
		return false
	}
	return !t.steppedOver[e.id] && e.touch(at)
}

// Lapsed handles a deadline that has passed in the kernel before a later one arrived. In a cluster the later one can be
// late news from another node, so only the connections with this number end. The same holds after a step of the wall
// clock. Otherwise Lapsed does nothing and returns false.
func (t *Table) Lapsed(id ID, number uint64) bool {
	t.mu.Lock()
	if t.cfg.Peers == nil && t.steps == nil {
		t.mu.Unlock()
		return false
	}

	after := func() {}
	if e := t.byID[id]; e != nil && e.ended == nil && e.number == number {
		timedOut := t.cfg.Clock.Boot() >= e.endsAt(0) // Run decides then
		if !timedOut {
			after = t.suspendLocked(e)
		}
	}
	t.mu.Unlock()

	after()
	return true
}

// Overdue ends a session if its provider has not confirmed it within a limit, and returns the error of the store. A
// node that is not informed suspends the session instead, so the caller must repeat the call from time to time.
func (t *Table) Overdue(id ID, limit time.Duration, end End) error {
	t.mu.Lock()
	e := t.byID[id]
	if e == nil || e.ended != nil || t.confirmedWithinLocked(e, limit) {
		t.mu.Unlock()
		return nil
	}

	if t.informedLocked(t.cfg.Clock.Boot()) {
		t.markIfIdleLocked(e, t.cfg.Clock.Boot())
		ending := t.endLocked(e, end)
		e.unsaved = true
		t.mu.Unlock()

		t.ended(ending)
		return t.Settle([]Ending{ending})
	}

	if t.overdue[id] == limit {
		t.mu.Unlock()
		return nil
	}
	t.overdue[id] = limit
	after := t.suspendLocked(e)
	s := t.sessionLocked(e)
	t.mu.Unlock()

	after()
	t.saveSoon(s)
	return nil
}

// HasOverdue reports whether any session is suspended by Overdue.
func (t *Table) HasOverdue() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.overdue) > 0
}

// NotOverdue lifts a suspension by Overdue, because the limit has changed. A new confirmation needs no call.
func (t *Table) NotOverdue(id ID) {
	t.mu.Lock()
	if t.overdue[id] == 0 {
		t.mu.Unlock()
		return
	}
	delete(t.overdue, id)
	t.followed.session(id)
	s := t.sessionLocked(t.byID[id])
	t.mu.Unlock()

	t.saveSoon(s)
}

func (t *Table) confirmedWithinLocked(e *entry, limit time.Duration) bool {
	at, known := t.localOf(e, e.validated)
	return known && t.cfg.Clock.Boot().Sub(at) <= limit
}

// markIfIdleLocked makes the mark of a timeout that has passed, for a session that now ends for another reason.
// Otherwise anybody at the idle computer could end the suspended session, and then sign in without a password.
func (t *Table) markIfIdleLocked(e *entry, now Instant) {
	if t.isSteppedOverLocked(e, now) {
		t.markLocked(e, &End{Reason: ReasonAbsolute, At: t.beforeStepsLocked(e)})
	}

	if e.idle != 0 && now >= e.endsAt(0) {
		end := t.timeoutEndLocked(e, now)
		t.markLocked(e, &end)
	}
}

// idleSinceLocked returns the latest timeout that has passed without ending a session of a person, or the zero
// time. Such a session has no mark, but its user must authenticate as if it had one.
func (t *Table) idleSinceLocked(user *Identity) (since time.Time) {
	p := t.personLocked(user.Issuer, user.Subject)
	now := t.cfg.Clock.Boot()
	allDecided := t.informedLocked(now) && !t.undecided && t.steps == nil
	if p == nil || allDecided {
		return since
	}

	for e := range entriesOf(p) {
		var at time.Time
		switch {
		case e.ended != nil || !e.isPerson():
		case t.isSteppedOverLocked(e, now):
			at = t.beforeStepsLocked(e)
		case now >= e.endsAt(0):
			at = t.cfg.Clock.Wall().Add(e.endsAt(0).Sub(now))
		}
		if at.After(since) {
			since = at
		}
	}
	return since
}
