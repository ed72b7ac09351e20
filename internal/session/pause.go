// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"time"
)

// The boot clock of a paused host stands still. In a cluster the Timebase learns of that, and then converts earlier
// readings to earlier instants. The times of a session all count from its birth, as if its origin had never been paused
// since. So a pause changes no record.

// localTime converts a time of a session to this host's clock. A tombstone has no birth.
func (t *Table) localTime(o Origin, born, at OriginTime) (Instant, bool) {
	from := cmp.Or(born, at)
	here, known := t.cfg.Timebase.Local(o, from)
	if !known {
		return 0, false
	}
	return here + Instant(plausible(at)-plausible(from)), true
}

// plausible limits a reading, because a compromised peer can send any number.
func plausible(at OriginTime) OriginTime { return min(max(at, -1<<60), 1<<60) }

// localOf is localTime for an entry.
func (t *Table) localOf(e *entry, at OriginTime) (Instant, bool) {
	return t.localTime(e.origin(), e.born, at)
}

// remoteOf is the inverse of localOf.
func (t *Table) remoteOf(e *entry, at Instant) (OriginTime, bool) {
	born, known := t.localOf(e, e.born)
	return e.born + OriginTime(at-born), known
}

// aged moves a reading of this host's clock back by the pauses since. Zero stays zero.
func (t *Table) aged(reading Instant) Instant {
	if at, known := t.cfg.Timebase.Local(t.self, OriginTime(reading)); known && reading != 0 {
		return at
	}
	return reading
}

// skipEarlierPauses is for a new session whose sign-in began before a pause. That pause takes none of its time.
func (t *Table) skipEarlierPauses(s *Session, now Instant) {
	paused := s.Born - OriginTime(t.aged(Instant(s.Born)))
	if paused <= 0 {
		return
	}

	s.Ends += paused
	s.Published = OriginTime(now) + paused
	if s.Validated != 0 {
		s.Validated += paused
	}
}

// Missed returns the time that this host's clock has missed since a reading. ClockSteps do not count.
func (t *Table) Missed(reading Instant) time.Duration {
	return reading.Sub(t.aged(reading))
}

// CountPauses converts the times of all sessions again, after the Timebase has learned of pauses. Missed returns the
// length of this host's new pauses since an instant. It is nil if only other hosts were paused. The error is that of
// the store.
func (t *Table) CountPauses(missed func(since Instant) time.Duration) error {
	if missed != nil {
		t.mu.Lock()
		t.steps = nil // they were a guess at the same pauses
		t.mu.Unlock()
	}

	var changed []ID
	cutOff := map[End][]ID{}
	t.reviewAll(func(e *entry, now Instant) {
		before := *e
		t.retimeLocked(e, now)
		if missed != nil {
			t.ageActivityLocked(e, missed(e.lastActive), now)
		}
		if before.until.Sub(e.until) < closeEnough && before.lastActive == e.lastActive {
			return
		}
		changed = append(changed, e.id)

		// An order from the time of the pause may have seemed older than the session.
		s := t.sessionLocked(e)
		if w, ok := t.cutoffForLocked(&s); ok && is[endRule](w) && t.canCompareLocked(&s, &w.Cutoff) {
			cutOff[w.End] = append(cutOff[w.End], e.id)
		}
	})

	var endings []Ending
	for end, ids := range cutOff {
		endings = t.endByID(endings, ids, end)
	}
	for _, id := range changed {
		if s := t.byIDAsItIs(id); !s.ID.IsZero() {
			t.saveSoon(s)
		}
	}
	return t.Settle(endings)
}

// ageActivityLocked moves the last activity back, but not before the one that all nodes know.
func (t *Table) ageActivityLocked(e *entry, by time.Duration, now Instant) {
	e.lastActive = e.lastActive.Add(-by)
	if at, known := t.localOf(e, max(e.published, e.born)); known {
		e.touchRemote(min(at, now))
	}
}

// reviewAll calls change for each live session, with the lock held. Then it has Run check the session's new end, and
// reports that to Observer.Moved.
func (t *Table) reviewAll(change func(e *entry, now Instant)) {
	activity := t.readActivity()

	var moved []movedSession
	t.each(func(e *entry) {
		if e.ended != nil {
			t.rescheduleLocked(e, min(e.check, t.endedCheckLocked(e)))
			return
		}

		now := t.cfg.Clock.Boot()
		change(e, now)
		e.touch(activity[e])
		t.rescheduleLocked(e, now)
		moved = append(moved, movedSession{e.id, e.number})
	})

	for _, m := range moved {
		t.cfg.Observer.Moved(m.id, m.number)
	}
	t.grantsChanged(t.grantHolders()...) // their ends move, too
}

// readActivity returns the last activity of the sessions with connections. The table's own note of it can be three
// quarters of the idle timeout old.
func (t *Table) readActivity() map[*entry]Instant {
	conns := map[*entry][]*Connection{}
	t.mu.Lock()
	for _, e := range t.due.inUse {
		if e.idle != 0 {
			conns[e] = e.currentConnections()
		}
	}
	t.mu.Unlock()

	last := map[*entry]Instant{}
	for e, list := range conns {
		last[e] = t.aged(lastActivity(list, t.cfg.Clock.Boot())) // reads the sockets, so not with the lock held
	}
	return last
}
