// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Attach adds a live connection to its session. It returns the number of the session in the kernel, and when the
// session ends at the moment. The connection counts as activity, unless it is passive or watched. If Attach returns an
// *EndedError, ErrNotFound or ErrTooMany, the connection was not added.
func (t *Table) Attach(c *Connection) (number uint64, ends Instant, err error) {
	publish := func() {}
	defer func() { publish() }() // after the lock was released
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.byID[c.Session()]
	if e == nil {
		return 0, 0, ErrNotFound
	}
	if _, err := t.aliveLocked(e); err != nil {
		return 0, 0, err
	}
	if len(e.conns) >= t.cfg.MaxConns {
		return 0, 0, fmt.Errorf("%w connections: the limit per session is %d", ErrTooMany, t.cfg.MaxConns)
	}
	t.attachLocked(e, c)
	now := t.cfg.Clock.Boot()
	c.Activity.renew.Store(e.idle != 0 && now >= t.activityDueLocked(e))
	if !c.Activity.Ignored {
		e.touch(c.activityOfOpening(now))
	}
	publish = t.publishLocked(e, now)
	t.rescheduleLocked(e, t.nextCheckLocked(e, now))
	return e.number, e.endsAt(t.grace), nil
}

// activityOfOpening returns the activity that a connection brings by being opened at a time, or zero. Programs open
// connections by themselves, so a watched one brings only its user's last input.
func (c *Connection) activityOfOpening(at Instant) Instant {
	switch {
	case c.Activity.Watched():
		return c.Activity.watched.state().Input
	case c.Passive:
		return 0
	}
	return at
}

func (t *Table) attachLocked(e *entry, c *Connection) {
	if e.conns == nil {
		e.conns = map[*Connection]bool{}
	}
	e.conns[c] = true
	t.attached++
	c.number = e.number
	c.Activity.Wake = func() { t.Touch(c.Session(), t.cfg.Clock.Boot()) }
	c.Activity.Now = t.cfg.Clock.Coarse
	c.Activity.patience = e.idle
}

// MaxConns returns the limit of live connections of a session.
func (t *Table) MaxConns() int { return t.cfg.MaxConns }

// Detach removes a connection from its session. Its last activity counts. It returns the end of the session, or nil, and whether this
// was the last connection.
func (t *Table) Detach(c *Connection) (ended *End, last bool) {
	now := t.cfg.Clock.Boot()
	at := t.aged(c.Activity.last(now))
	publish := func() {}
	defer func() { publish() }() // after the lock was released
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.byID[c.Session()]
	if e == nil || !e.conns[c] {
		return nil, false
	}
	delete(e.conns, c)
	c.Activity.renew.Store(false) // the timer of a statement can outlast its connection
	t.attached--
	if len(e.conns) == 0 {
		e.conns = nil
	}
	if e.ended != nil {
		t.rescheduleLocked(e, e.check)
	} else {
		if c.number == e.number { // otherwise a suspension has cut it
			t.touchInTimeLocked(e, at)
		}
		publish = t.publishLocked(e, now)
		t.rescheduleLocked(e, t.nextCheckLocked(e, now))
	}
	return e.ended, e.conns == nil
}

// Touch records activity of a session.
func (t *Table) Touch(id ID, at Instant) {
	t.mu.Lock()
	e := t.byID[id]
	if e == nil || e.ended != nil || at >= e.endsAt(t.grace) || !t.touchInTimeLocked(e, at) {
		t.mu.Unlock()
		return
	}
	now := t.cfg.Clock.Boot()
	publish := t.publishLocked(e, now)
	t.rescheduleLocked(e, t.nextCheckLocked(e, now))
	s, number := t.sessionLocked(e), e.number
	t.mu.Unlock()
	t.cfg.Observer.Moved(s.ID, number) // also without connections: the kernel keeps the entry of the session
	publish()
	t.saveSoon(s)
}

// Run ends sessions at their deadlines until ctx is done. It then returns nil.
func (t *Table) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var working sync.WaitGroup
	working.Go(func() { t.workOffBacklog(ctx) })
	working.Go(t.noteMembersOfStoredLocks)
	defer working.Wait()
	defer cancel()
	for {
		t.fire()
		if err := t.cfg.Alarm.Wait(ctx); err != nil {
			return nil
		}
	}
}

// fire checks every entry that is due.
func (t *Table) fire() {
	defer t.cfg.Observer.BeginSeries()()
	t.mu.Lock()
	t.armed = 0 // it went off
	t.orders.expire(t.cfg.Clock.Boot())
	t.mu.Unlock()
	for {
		now := t.cfg.Clock.Boot()
		t.mu.Lock()
		e := t.due.next(now)
		if e == nil {
			t.setAlarmLocked()
			t.mu.Unlock()
			return
		}
		var ask []*Connection
		if e.ended == nil && e.idle > 0 && now < e.until {
			ask = e.currentConnections()
		}
		t.mu.Unlock()
		last := t.aged(lastActivity(ask, now)) // reads the sockets, so not with the lock held
		t.mu.Lock()
		after := t.checkLocked(e, now, last)
		t.mu.Unlock()
		after()
	}
}

func lastActivity(conns []*Connection, now Instant) Instant {
	var last Instant
	for _, c := range conns {
		last = max(last, c.Activity.last(now))
	}
	return last
}

// checkLocked decides what happens to an entry that is due. The caller must call the returned function after it has
// released the lock.
func (t *Table) checkLocked(e *entry, now, last Instant) func() {
	if t.byID[e.id] != e || e.check > now {
		return func() {} // deleted or postponed meanwhile
	}
	if e.ended != nil {
		return t.checkEndedLocked(e, now)
	}
	delete(t.steppedOver, e.id)
	before := e.endsAt(t.grace)
	touched := t.touchInTimeLocked(e, last)
	t.retimeLocked(e, now)
	if now >= e.endsAt(t.grace) {
		if now < e.until && !t.informedLocked(now) {
			t.undecided = true
			t.rescheduleLocked(e, e.until)
			return t.suspendLocked(e)
		}
		ending := t.endLocked(e, t.timeoutEndLocked(e, now))
		return func() {
			t.ended(ending)
			t.saveSoon(ending.Session)
		}
	}
	if t.isSteppedOverLocked(e, now) {
		t.steppedOver[e.id] = true
		t.rescheduleLocked(e, e.endsAt(t.grace))
		return t.suspendLocked(e)
	}
	publish := t.publishLocked(e, now)
	if e.idle != 0 && now >= t.activityDueLocked(e) {
		for c := range e.conns {
			c.Activity.renew.Store(true)
		}
	}
	t.rescheduleLocked(e, t.nextCheckLocked(e, now))
	if !touched && before == e.endsAt(t.grace) {
		return publish
	}
	s, number := t.sessionLocked(e), e.number
	return func() {
		t.cfg.Observer.Moved(s.ID, number)
		publish()
		t.saveSoon(s)
	}
}

// checkEndedLocked removes an ended session from the digest after its deadline, when no node accepts messages about
// it any more, and deletes it after the retention time.
func (t *Table) checkEndedLocked(e *entry, now Instant) func() {
	if until, known := t.localOf(e, e.ends); known && e.summed {
		e.until = min(e.until, max(until, 1)) // until was only an estimate if the clock was unknown
	}
	if e.summed && now < e.until {
		t.rescheduleLocked(e, t.endedCheckLocked(e))
		return func() {}
	}
	if e.ended.Reason == ReasonSuperseded && t.supersededBy[e.id] == nil { // a new key needs no new authentication
		t.markLocked(e, &End{Reason: ReasonAbsolute, At: time.Unix(0, e.deadline)})
	}
	if now < t.forgetAtLocked(e) && e.summed {
		t.toggleLocked(e)
		t.rescheduleLocked(e, t.forgetAtLocked(e))
		return func() {}
	}
	if e.identity != nil {
		t.catchUpMarksLocked(e.identity.person)
	}
	t.noteNamesLocked(e, e.born)
	t.removeLocked(e)
	return func() { t.deleted(e.id) }
}

// endLocked marks an entry as ended. The caller must release the lock, call t.ended and save the session.
func (t *Table) endLocked(e *entry, end End) Ending {
	return t.endAtLocked(e, &end, t.cfg.Clock.Boot())
}

// endAtLocked is endLocked for sessions that share their end, and one reading of the clock.
func (t *Table) endAtLocked(e *entry, end *End, now Instant) Ending {
	t.changeLocked(e, func() { e.ended = end })
	t.countLocked(e, -1)
	delete(t.awaiting, e.id)
	oneOfMany := t.orders.note(e, now) && len(e.conns) == 0
	t.noteEndLocked(e, oneOfMany)

	// The check that was planned for the live session comes early enough, and plans the next one.
	keepsCheck := oneOfMany && e.summed && e.index >= 0 && e.check <= e.until
	if !keepsCheck {
		t.rescheduleLocked(e, t.endedCheckLocked(e))
	}
	return Ending{Session: t.sessionLocked(e), Number: e.number, Conns: e.connections(), OneOfMany: oneOfMany}
}

// noteEndLocked makes the end of a session count for its extensions, and for the next sign-in of its user.
func (t *Table) noteEndLocked(e *entry, oneOfMany bool) {
	if !oneOfMany || !t.markLaterLocked(e) {
		t.markLocked(e, e.ended)
	}
	t.checkSuccessorLocked(e)
	if e.identity != nil && e.ended.Reason == ReasonLocked {
		t.pinLocksLocked(&e.identity.Identity)
	}
}

// endedCheckLocked returns when to check an ended entry next: at its deadline, or soon if this node does not know
// when that is.
func (t *Table) endedCheckLocked(e *entry) Instant {
	if e.summed {
		until, known := t.localOf(e, e.ends)
		if !known {
			until = t.cfg.Clock.Boot().Add(askAgain)
		}
		return Earliest(e.until, max(until, 1))
	}
	return t.forgetAtLocked(e)
}

func (t *Table) rescheduleLocked(e *entry, at Instant) {
	t.followed.session(e.id)
	t.due.put(e, at)
	t.setAlarmLocked()
}

// timeoutEndLocked returns the end of a session whose time is up. All nodes that know of the same activity compute
// the same end.
func (t *Table) timeoutEndLocked(e *entry, now Instant) End {
	if now >= e.until {
		return End{Reason: ReasonAbsolute, At: t.cfg.Clock.Wall()}
	}
	if t.cfg.Peers == nil {
		return End{Reason: ReasonIdle, At: t.cfg.Clock.Wall()}
	}
	last := max(e.published, e.born)
	return End{Reason: ReasonIdle, At: time.Unix(0, e.created).Add(time.Duration(last-e.born) + e.idle).UTC()}
}

// saveSoon stores changes that may get lost in a crash: activity, and passed deadlines.
func (t *Table) saveSoon(s Session) {
	if t.cfg.Store != nil {
		t.cfg.Store.SaveSoon(s)
	}
}

func (t *Table) deleted(id ID) {
	if t.cfg.Store != nil {
		t.cfg.Store.DeleteSoon(id)
	}
}
