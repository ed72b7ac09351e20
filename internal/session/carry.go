// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"maps"
	"slices"
)

// An upgrade moves the table to another process on the same host, while it is in use. So instants and the numbers of
// sessions in the kernel stay valid.
//
//	old table: Follow ................ Unfollow, Clear
//	new table:    Adopt, Adopt, ...       Adopt, AdoptConnection, ..., Run

// Contents is a part of a table.
type Contents struct {
	Cutoffs  []Cutoff
	Sessions []Carried
	Deleted  []ID
}

// Carried is a session with all that only its table knows.
type Carried struct {
	Session
	Number      uint64
	Unpublished bool    // other nodes do not know its last activity
	Forget      Instant // when it is deleted; zero: not known yet
}

// followed has what has changed since Table.Follow. A nil *followed notes nothing.
type followed struct {
	sessions map[ID]bool
	cutoffs  map[*storedCutoff]bool
}

func (f *followed) session(id ID) {
	if f != nil {
		f.sessions[id] = true
	}
}

func (f *followed) cutoff(c *storedCutoff) {
	if f != nil {
		f.cutoffs[c] = true
	}
}

// partSize is about how many sessions or cutoffs Follow copies at a time.
const partSize = 1024

// Follow passes all of the table to each, in parts and without the lock. It notes all changes until Unfollow.
func (t *Table) Follow(each func(Contents) error) error {
	t.mu.Lock()
	t.followed = &followed{map[ID]bool{}, map[*storedCutoff]bool{}}
	t.mu.Unlock()
	var cutoffs []Cutoff
	t.eachScope(func(_ cutoffScope, list []*storedCutoff) {
		for _, c := range list {
			cutoffs = append(cutoffs, c.Cutoff)
		}
	})
	for part := range slices.Chunk(cutoffs, partSize) {
		if err := each(Contents{Cutoffs: part}); err != nil {
			return err
		}
	}
	for leaf := 0; leaf < len(t.leaves); {
		var part Contents
		t.mu.Lock()
		for ; leaf < len(t.leaves) && len(part.Sessions) < partSize; leaf++ {
			for e := t.leaves[leaf]; e != nil; e = e.next {
				part.Sessions = append(part.Sessions, t.carriedLocked(e))
			}
		}
		t.mu.Unlock()
		if err := each(part); err != nil {
			return err
		}
	}
	return nil
}

func (t *Table) carriedLocked(e *entry) Carried {
	c := Carried{Session: t.sessionLocked(e), Number: e.number, Unpublished: e.active}
	if e.ended != nil && !e.summed {
		c.Forget = e.check
	}
	return c
}

// Unfollow returns what has changed since Follow, and all connections at the same instant.
func (t *Table) Unfollow() (changes Contents, conns []*Connection) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.followed == nil {
		return changes, nil
	}
	for c := range t.followed.cutoffs {
		changes.Cutoffs = append(changes.Cutoffs, c.Cutoff)
	}
	changes.Sessions = make([]Carried, 0, len(t.followed.sessions))
	for id := range t.followed.sessions {
		if e := t.byID[id]; e != nil {
			changes.Sessions = append(changes.Sessions, t.carriedLocked(e))
		} else {
			changes.Deleted = append(changes.Deleted, id)
		}
	}
	t.followed = nil
	for _, e := range t.due.inUse {
		conns = slices.AppendSeq(conns, maps.Keys(e.conns))
	}
	return changes, conns
}

// Adopt adds a part of another table. It replaces the sessions that this table has already. It calls no callback, and
// the limit of sessions does not apply. Call it before the table has connections, and before Run.
func (t *Table) Adopt(part Contents) {
	for _, c := range part.Cutoffs {
		t.RestoreCutoff(c)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	remove := func(id ID) {
		if e := t.byID[id]; e != nil {
			t.removeLocked(e)
		}
	}
	for _, id := range part.Deleted {
		remove(id)
	}
	for i := range part.Sessions { // all first: an outdated one could keep a newer one from its key
		remove(part.Sessions[i].ID)
	}
	for i := range part.Sessions {
		c := &part.Sessions[i]
		e := t.insertLocked(c.Session)
		e.number, e.active = c.Number, c.Unpublished
		switch {
		case e.ended == nil:
			t.rescheduleLocked(e, t.nextCheckLocked(e, t.cfg.Clock.Boot()))
		case c.Forget != 0 && !e.summed:
			t.rescheduleLocked(e, c.Forget)
		}
		if next := t.supersededBy[e.id]; next != nil && next.key == e.key && t.byKey.get(e.key) == e &&
			next.preferredTo(e) {
			t.byKey.put(next) // it came while e still lived
		}
	}
}

// AdoptConnection is Attach for a connection that another table had. That is no activity, no limit applies, and the
// session may have ended.
func (t *Table) AdoptConnection(c *Connection) (number uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.byID[c.Session()]
	if e == nil {
		return 0, fmt.Errorf("connection %d of session %s: %w", c.ID, c.Session().Short(), ErrNotFound)
	}
	t.attachLocked(e, c)
	check := e.check
	if e.ended == nil {
		check = t.cfg.Clock.Boot() // its idle timeout may be near
	}
	t.rescheduleLocked(e, check)
	return e.number, nil
}

// NumberOf returns the number of a session in the kernel, and when the session ends. It returns false if the table has
// ended the session, or does not have it.
func (t *Table) NumberOf(id ID) (number uint64, ends Instant, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byID[id]; e != nil && e.ended == nil {
		return e.number, Earliest(e.endsAt(t.grace), t.steppedUntilLocked(e)), true
	}
	return 0, 0, false
}

// Clear frees the memory of a table that another process has adopted. The table is empty then.
func (t *Table) Clear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.contents = newContents()
}
