// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// nextCheckLocked returns when the table must check an entry next:
//
//   - when the session ends, or a step of the wall clock suspends it;
//   - when other nodes should learn of its activity;
//   - at the start of the last quarter of its idle timeout, to read the activity of its connections;
//   - when half of the remaining time has passed, if its deadline is a reading of another node's clock.
func (t *Table) nextCheckLocked(e *entry, now Instant) Instant {
	next := Earliest(e.endsAt(t.grace), t.steppedUntilLocked(e))
	if e.idle != 0 && (len(e.conns) > 0 || e.active && t.cfg.Peers != nil) {
		for _, at := range [...]Instant{t.activityDueLocked(e), e.lastQuarter()} {
			if now < at {
				next = Earliest(next, at)
			}
		}
	}
	if left := e.until.Sub(now); left > closeEnough && e.origin() != t.self {
		next = Earliest(next, now.Add(left/2))
	}
	return next
}

// reportsPerTimeout is how often other nodes learn of a busy session within its idle timeout. A node that is cut off
// takes its unreported activity with it. So its users survive an outage of the timeout, less one such interval.
const reportsPerTimeout = 10

// lastQuarter returns the start of the last quarter of the idle timeout.
func (e *entry) lastQuarter() Instant { return e.lastActive.Add(e.idle - e.idle/4) }

// activityDueLocked returns from when the table, and all other nodes, must learn of new activity at once.
func (t *Table) activityDueLocked(e *entry) Instant {
	if t.cfg.Peers == nil {
		return e.lastQuarter()
	}

	known := e.lastActive
	if at, ok := t.localOf(e, max(e.published, e.born)); ok {
		known = min(known, at)
	}
	return known.Add(e.idle / reportsPerTimeout)
}

// publishLocked reports activity to other nodes if that is due. The caller must call the returned function after it
// has released the lock.
func (t *Table) publishLocked(e *entry, now Instant) func() {
	if t.cfg.Peers == nil || !e.active || now < t.activityDueLocked(e) {
		return func() {}
	}
	return t.publishNowLocked(e)
}

// PublishActivity reports and saves all activity that other nodes do not know. Call it before this node leaves the cluster.
func (t *Table) PublishActivity() {
	if t.cfg.Peers == nil {
		return
	}
	for leaf := range t.leaves {
		var after []func()
		t.mu.Lock()
		for e := t.leaves[leaf]; e != nil; e = e.next {
			if e.ended == nil && e.idle > 0 && e.active {
				publish := t.publishNowLocked(e)
				s := t.sessionLocked(e)
				after = append(after, publish, func() { t.saveSoon(s) })
			}
		}
		t.mu.Unlock()
		for _, f := range after {
			f()
		}
	}
}

// publishNowLocked is publishLocked without the condition.
func (t *Table) publishNowLocked(e *entry) func() {
	at, ok := t.remoteOf(e, e.lastActive)
	if !ok || at <= max(e.published, e.born) {
		return func() {}
	}
	t.changeLocked(e, func() { e.published = at })
	e.active = false
	r := t.recordLocked(e)
	return func() { t.cfg.Peers.Changed(r) }
}

const (
	// closeEnough is the remaining time below which a deadline is not converted again.
	closeEnough = time.Second
	// maxDrift is how far two clocks can drift apart, in millionths of the time that passes. Real clocks drift less than half as much.
	maxDrift = 200
	// askAgain is how long to wait before a deadline of an unknown clock is converted again.
	askAgain = 5 * time.Second
	// timingError is the largest error of a converted time.
	timingError = time.Millisecond
)

// drift returns how far another clock can have drifted from this one since the boot.
func drift(now Instant) Instant { return now / 1_000_000 * maxDrift }

// retimeLocked converts the deadline again from the clock of the node that created the session. The deadline moves
// freely to an earlier time. It moves to a later time only by the possible drift since the first conversion, so a
// stopped or wrong clock cannot lengthen a session.
func (t *Table) retimeLocked(e *entry, now Instant) {
	if e.origin() == (Origin{}) || now >= e.until {
		return
	}
	if until, ok := t.localOf(e, e.ends); ok {
		e.until = max(min(until, e.bound+drift(now)+Instant(timingError)), 1)
	}
}

// shortenLocked sets an earlier deadline. The difference is the same on every clock, except for drift.
func (t *Table) shortenLocked(e *entry, ends OriginTime) {
	by := Instant(e.ends - ends)
	e.ends = ends
	e.bound -= by
	e.until = max(e.until-by, 1)
	e.deadline -= int64(by)
	t.retimeLocked(e, t.cfg.Clock.Boot())
}
