// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"cmp"
	"time"
)

// deferredWork is the work that remains after the table's lock was released.
type deferredWork struct {
	followed ID // the session that the new one replaces
	takeover *Takeover
	ended    []Ending
	moved    *movedSession
	identity *Session // a session whose claims have changed
}

type movedSession struct {
	id     ID
	number uint64
}

// finish calls the callbacks, and returns the sessions that must be saved.
func (a *deferredWork) finish(t *Table) (dirty []Session) {
	if !a.followed.IsZero() {
		t.mu.Lock()
		if next := t.supersededBy[a.followed]; next != nil {
			a.ended = append(a.ended, t.settleLocked(next, t.byKey.get(next.key), a)...)
		}
		t.mu.Unlock()
	}
	if a.takeover != nil {
		t.cfg.Observer.TakenOver(*a.takeover)
	}
	for _, e := range a.ended {
		t.ended(e)
		dirty = append(dirty, e.Session)
	}
	if a.moved != nil {
		t.cfg.Observer.Moved(a.moved.id, a.moved.number)
	}
	if a.identity != nil {
		t.cfg.Observer.IdentityChanged(*a.identity)
	}
	return dirty
}

// successorLocked returns the live session that replaces s, which is not in the table yet: the one that supersedes
// it, or a newer one with the same key. Two sessions can have the same key if two nodes created them at the same
// time.
func (t *Table) successorLocked(s *Session) *entry {
	if next := t.supersededBy[s.ID]; next != nil {
		return next
	}
	if s.Key.IsZero() {
		return nil
	}
	if rival := t.byKey.get(s.Key); rival != nil && rival.ended == nil && rival.id != s.Supersedes &&
		rival.newerThan(s.Generation, unixNano(s.Created), s.ID) {
		return rival
	}
	return nil
}

// preferredTo reports whether a lookup by key returns e rather than old: the live one, else the newer one. A session
// that still waits to take over from old is not preferred.
func (e *entry) preferredTo(old *entry) bool {
	if live := e.ended == nil; live != (old.ended == nil) {
		return live
	}
	if e.ended == nil && e.Supersedes == old.id {
		return false
	}
	return e.newerThan(old.Generation, old.created, old.id)
}

// newerThan orders the sessions of a key, in the same way on every node: first by the number of takeovers before
// them, then by the wall clock, then by ID.
func (e *entry) newerThan(generation uint32, created int64, id ID) bool {
	return cmp.Or(cmp.Compare(e.Generation, generation), cmp.Compare(e.created, created), bytes.Compare(e.id[:], id[:])) > 0
}

// settleLocked ends the sessions that cannot live beside e, which was just added: the session that it supersedes, and
// rival, the session that its key found until now.
func (t *Table) settleLocked(e, rival *entry, after *deferredWork) (endings []Ending) {
	if !e.Supersedes.IsZero() {
		old := t.byID[e.Supersedes]
		// A tombstone has no user, and ends the session before it anyway.
		if old != nil && (e.key.IsZero() || old.sameUser(e)) {
			endings = t.takeOverLocked(old, e, after)
		}
	}
	if rival == nil || rival == e || rival.ended != nil || e.ended != nil || e.key.IsZero() {
		return endings
	}
	if e.newerThan(rival.Generation, rival.created, rival.id) {
		return append(endings, t.takeOverLocked(rival, e, after)...)
	}
	return append(endings, t.takeOverLocked(e, rival, after)...)
}

// takeOverLocked ends old, and gives its connections and its number in the kernel to next. If next has ended already,
// or belongs to another user, the connections end with old.
func (t *Table) takeOverLocked(old, next *entry, after *deferredWork) []Ending {
	if old.ended != nil {
		return nil
	}
	if next.ended == nil {
		t.byKey.put(next)
	}
	moves := next.ended == nil && len(next.conns) == 0 && old.sameUser(next)
	if moves {
		old.number, next.number = next.number, old.number
		old.conns, next.conns = nil, old.conns
		for c := range next.conns {
			c.session.Store(&next.id)
		}
		next.touch(old.lastActive)
		next.addApplications(old.Applications...)
		t.rescheduleLocked(next, t.nextCheckLocked(next, t.cfg.Clock.Boot()))
	}
	ending := t.endLocked(old, next.supersedingEnd())
	if moves {
		after.takeover = &Takeover{Old: ending.Session, New: t.sessionLocked(next), Number: next.number, Conns: next.connections()}
	}
	return []Ending{ending}
}

// supersedingEnd returns the end of the session that e supersedes. It is the same on every node.
func (e *entry) supersedingEnd() End {
	return End{Reason: ReasonSuperseded, By: e.id.String(), At: time.Unix(0, e.created).UTC()}
}

// sameUser reports whether two sessions have the same key and the same user.
func (e *entry) sameUser(other *entry) bool {
	return e.key == other.key && e.identity != nil && other.identity != nil && sameIdentity(e.identity.Identity, other.identity.Identity)
}

func sameIdentity(a, b Identity) bool { return a.Issuer == b.Issuer && a.Subject == b.Subject }

// maxTakeovers limits how many sessions Continued follows. The records of a stolen node could form a circle.
const maxTakeovers = 1024

// Continued returns the session with an ID, or the last one that has taken over from it. It also returns the deadline
// of the session with the ID. It returns ErrNotFound, or an *EndedError with the session.
func (t *Table) Continued(id ID) (s Session, until Instant, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := t.byID[id]
	if first == nil {
		return Session{}, 0, ErrNotFound
	}
	s, err = t.aliveLocked(t.latestLocked(first))
	if first.ended != nil { // an old cookie must not outlive its announced end, either
		return s, Earliest(first.until, t.steppedUntilLocked(first)), err
	}
	return s, first.until, err
}

// latestLocked returns e, or the last session that has taken over from it.
func (t *Table) latestLocked(e *entry) *entry {
	for range maxTakeovers {
		next := t.takerLocked(e)
		if next == nil {
			break
		}
		e = next
	}
	return e
}

// takerLocked returns the session that has taken over from e, or nil.
func (t *Table) takerLocked(e *entry) *entry {
	if e.ended == nil || e.ended.Reason != ReasonSuperseded {
		return nil
	}
	id, _ := ParseID(e.ended.By) // no session has the zero ID
	if next := t.byID[id]; next != nil && e.sameUser(next) {
		return next
	}
	return nil
}

// successorPatience is how long a session with connections waits for a successor that is unknown here. That may never
// come, because nodes do not exchange expired sessions.
const successorPatience = 2 * time.Second

// awaitsSuccessorLocked reports whether an end from another node would cut connections that a successor will take over.
// Ends travel faster than new sessions. The successor gives the session the same end when it arrives. Until then, the
// records differ, so the other nodes send the end again.
func (t *Table) awaitsSuccessorLocked(e *entry, end *End) bool {
	if e.ended != nil || len(e.conns) == 0 || end == nil || end.Reason != ReasonSuperseded {
		return false
	}
	if next, err := ParseID(end.By); err != nil || t.byID[next] != nil {
		return false
	}
	now := t.cfg.Clock.Boot()
	if t.awaiting == nil {
		t.awaiting = map[ID]Instant{}
	}
	if t.awaiting[e.id] == 0 {
		t.awaiting[e.id] = now.Add(successorPatience)
	}
	return now < t.awaiting[e.id]
}
