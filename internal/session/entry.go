// SPDX-License-Identifier: Apache-2.0

package session

import (
	"time"
	"unique"
)

// entry is a session in the compact form of the table. Guarded by Table.mu.
//
//	live --(deadline, idle, kill, logout, ...)--> ended --(retention passed)--> deleted
//
// Nothing clears ended.
type entry struct {
	id       ID
	key      Key     // zero: a tombstone, which has only the end of a session
	identity *claims // immutable
	clock    unique.Handle[Origin]
	created  int64 // wall clock, nanoseconds since 1970
	deadline int64
	idle     time.Duration
	*Facts   // never nil; immutable, and shared with other sessions

	born            OriginTime
	ends, published OriginTime
	validated       OriginTime

	until, lastActive Instant
	bound             Instant // the latest value of until, without clock drift: see retimeLocked

	number uint64               // identifies the session in the kernel; never used again
	ended  *End                 // nil while the session lives
	conns  map[*Connection]bool // nil if there are none

	next    *entry // in the same leaf of Table.digest
	sibling siblings

	check   Instant // when the table must check the entry next
	index   int32   // in a queue of Table.due
	inUse   bool    // it is in the queue of sessions with live connections
	active  bool    // there was activity here since published
	summed  bool    // it is in Table.digest
	unsaved bool    // the last change may not be on the disk
}

func (e *entry) origin() Origin { return e.clock.Value() }

// idleUntil returns when the idle timeout ends the session, or zero. Reports about activity on other nodes may take grace.
func (e *entry) idleUntil(grace time.Duration) Instant {
	if e.idle == 0 {
		return 0
	}
	return e.lastActive.Add(e.idle + grace)
}

func (e *entry) endsAt(grace time.Duration) Instant { return Earliest(e.until, e.idleUntil(grace)) }

func (e *entry) connections() []*Connection {
	if len(e.conns) == 0 {
		return nil
	}
	list := make([]*Connection, 0, len(e.conns))
	for c := range e.conns {
		list = append(list, c)
	}
	return list
}

// touch records activity on this host. It reports whether the idle timeout moved to a later time.
func (e *entry) touch(at Instant) bool {
	if at == 0 { // "none", which as a time would be later than all activity before this host's boot
		return false
	}

	moved := e.touchRemote(at)
	e.active = e.active || moved
	return moved
}

// touchRemote records activity that other nodes know already.
func (e *entry) touchRemote(at Instant) bool {
	if e.idle == 0 || at <= e.lastActive {
		return false
	}
	e.lastActive, e.active = at, false
	return true
}

// sessionLocked returns the entry as a Session.
func (t *Table) sessionLocked(e *entry) Session {
	s := Session{
		ID: e.id, Key: e.key, Facts: *e.Facts, Created: time.Unix(0, e.created), Deadline: time.Unix(0, e.deadline),
		IdleTimeout: e.idle, Origin: e.origin(), Born: e.born, Ends: e.ends, Published: e.published,
		Until: e.until, IdleUntil: e.idleUntil(t.grace), LastActive: e.lastActive, Ended: e.ended, Validated: e.validated,
		OverdueAfter: t.overdue[e.id],
	}
	if t.steps != nil && e.ended == nil {
		s.steppedUntil = t.steppedUntilLocked(e)
	}
	if e.identity != nil {
		s.Identity = e.identity.Identity
	}
	return s
}
