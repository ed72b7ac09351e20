// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"
	"time"
)

// The processes that somebody starts through SSH can outlive their session, and also the table's memory of it. Their
// keeper has a copy of the session, and asks the table what has happened since.

// Values of End.By for ends that count as kills only to make people authenticate again. Nobody has ordered them.
const (
	ByRestore       = "restore"
	ByConfiguration = "configuration"
	ByJournal       = "journal" // the disk was full, so the true reason is lost
)

// IsKill reports whether an end comes from a kill, a lock or a deactivation. A kill for maintenance does not count.
func (e *End) IsKill() bool {
	return e != nil && e.Reason.after() == AfterKill && e.Reason != ReasonMaintenance && !e.isPrecaution()
}

func (e *End) isPrecaution() bool {
	return e.By == ByRestore || e.By == ByConfiguration || e.By == ByJournal
}

// LastExtension returns the present state of a session's last extension, or else of the session itself. Unlike Latest, it also
// finds an extension that came after a timeout here, and a sign-in with a new key that has replaced the session.
// If the table has neither, it returns s, and known is false.
// A session that is not live loses the groups that its person has left, and the names that now mean others.
func (t *Table) LastExtension(s Session) (latest Session, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	id := s.ID
	last := t.byID[id]
	for range maxTakeovers {
		next := t.supersededBy[id]
		if next == nil && last != nil {
			next = replacementOf(last)
		}
		wasKilled := last != nil && last.ended.IsKill()
		if wasKilled || next == nil || next.identity == nil || !sameIdentity(next.identity.Identity, s.Identity) {
			break
		}
		id = next.id
		last = next
	}

	known = last != nil && last.identity != nil
	if known {
		s = t.sessionLocked(last)
	}

	if !known || s.Ended != nil {
		t.dropOutdatedLocked(&s)
	}
	return s, known
}

// replacementTime is the longest time between a sign-in with a new key and the end of the session that it replaces.
const replacementTime = time.Minute

// replacementOf returns the sign-in with a new key that has replaced a session, or nil. No record links the two. So it is the
// person's later sign-in of the same kind that is closest to that end. The table's lock is held.
func replacementOf(old *entry) (next *entry) {
	wasReplaced := old.identity != nil && old.ended != nil && old.ended.Reason == ReasonSuperseded && old.ended.By == ""
	if !wasReplaced {
		return nil
	}

	closest := replacementTime
	for e := range entriesOf(old.identity.person) {
		distance := time.Duration(unixNano(old.ended.At) - e.created).Abs()
		isSignIn := e.created > old.created && e.Method == old.Method && e.Supersedes.IsZero()
		wasLive := e.ended == nil || e.ended.At.After(old.ended.At)
		if isSignIn && wasLive && distance < closest {
			closest = distance
			next = e
		}
	}
	return next
}

// dropOutdatedLocked adds nothing, because an old order for a name or a group would then select the session.
func (t *Table) dropOutdatedLocked(s *Session) {
	user := &s.Identity
	self := t.personLocked(user.Issuer, user.Subject)

	for _, name := range []*string{&user.UserName, &user.UPN, &user.Email} {
		if *name == "" {
			continue
		}
		meant, _ := t.resolveLocked(target{issuer: user.Issuer, name: *name})
		if len(meant) > 0 && !slices.Contains(meant, self) {
			*name = ""
		}
	}

	if self == nil {
		return
	}
	var newest *entry
	for e := range entriesOf(self) {
		if e.created > unixNano(s.Created) && (newest == nil || e.created > newest.created) {
			newest = e
		}
	}
	if newest != nil {
		hasLeft := func(group string) bool { return !newest.identity.HasGroup(group) }
		user.Groups = slices.DeleteFunc(slices.Clone(user.Groups), hasLeft)
	}
}

// Kills has the newest kills, locks and deactivations of a person, as seen from one session. Each field can be nil.
type Kills struct {
	// Later has certainly come after the session's sign-in, or is a lock in force.
	Later *End
	// Undated may have come before or after it. Only the wall clocks of the nodes can tell.
	Undated *End
	// Earlier has certainly come before it.
	Earlier *End
}

// KillsOf returns the kills of a session's person.
func (t *Table) KillsOf(s *Session) Kills {
	t.mu.Lock()
	defer t.mu.Unlock()

	var certain, uncertain, earlier []End
	for w := range t.cutoffsOfLocked(&s.Identity, s.SID) {
		end := w.End
		if !end.IsKill() || w.rule == restoreMark || is[namesRule](w) {
			continue
		}
		if is[markRule](w) {
			end.Message = "" // it has the person's names
		}

		lock, isLock := w.rule.(lockRule)
		switch {
		case isLock && lock.inForce(t, &w.Cutoff):
			certain = append(certain, end)
		case isLock && lock.mayHaveMissed(t, &w.Cutoff, s):
		case (!isLock && !is[endRule](w)) || !t.canCompareLocked(s, &w.Cutoff):
			uncertain = append(uncertain, end)
		case t.bornBeforeLocked(s.Origin, s.Born, &w.Cutoff):
			certain = append(certain, end)
		default:
			earlier = append(earlier, end)
		}
	}

	if p := t.personLocked(s.Identity.Issuer, s.Identity.Subject); p != nil {
		for e := range entriesOf(p) { // sessions that an operator has created leave no marks
			if e.ended.IsKill() {
				uncertain = append(uncertain, *e.ended)
			}
		}
	}

	uncertain = slices.DeleteFunc(uncertain, func(e End) bool { // one order can leave several traces
		return slices.ContainsFunc(earlier, func(same End) bool { return same.At.Equal(e.At) })
	})
	return Kills{Later: newestEnd(certain), Undated: newestEnd(uncertain), Earlier: newestEnd(earlier)}
}

// RevocationOf returns the newest end that a provider has caused for a session's person since its sign-in, or nil.
// Confirmed is when the provider has last signed that person in or revalidated a session, as far as the table knows.
func (t *Table) RevocationOf(s *Session) (end *End, confirmed time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	var ends []End
	add := func(e *End) {
		if e != nil && e.Reason == ReasonProvider && e.At.After(s.Created) {
			ends = append(ends, *e)
		}
	}

	add(s.Ended)
	for w := range t.cutoffsOfLocked(&s.Identity, s.SID) {
		add(&w.End)
	}

	if p := t.personLocked(s.Identity.Issuer, s.Identity.Subject); p != nil {
		for e := range entriesOf(p) {
			add(e.ended)

			other := t.sessionLocked(e)
			at := other.Created
			if other.Validated != 0 {
				at = other.wallOf(other.Validated)
			}
			if at.After(confirmed) {
				confirmed = at
			}
		}
	}
	return newestEnd(ends), confirmed
}

func (r lockRule) inForce(t *Table, w *Cutoff) bool {
	_, ended := r.endedAt(t, w)
	return !ended
}

// mayHaveMissed reports whether a session may have got the name or the group of a lock only after the lock's end.
func (r lockRule) mayHaveMissed(t *Table, w *Cutoff, s *Session) bool {
	end, _ := r.endedAt(t, w)
	return r.byClaim && s.Validated != 0 && s.wallOf(s.Validated).After(end)
}

// canCompareLocked reports whether bornBeforeLocked knows its answer. Otherwise that function is on the safe side for sessions.
func (t *Table) canCompareLocked(s *Session, w *Cutoff) bool {
	_, knowsBirth := t.cfg.Timebase.Local(s.Origin, s.Born)
	_, knowsCutoff := t.cfg.Timebase.Local(w.Origin, w.Before)
	return (knowsBirth && knowsCutoff) || (s.Origin == w.Origin && s.Origin != Origin{})
}

// newestEnd prefers the last of several ends with the same time.
func newestEnd(list []End) (newest *End) {
	for i := range list {
		if newest == nil || !list[i].At.Before(newest.At) {
			newest = &list[i]
		}
	}
	return newest
}
