// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"

	"github.com/curfew-proxy/curfew/internal/session"
)

// In an upgrade, the terminator of another process takes over the entries in the kernel. They stay open: an entry that
// is opened again would end its sockets.

// Entry is the open entry of a session in the kernel.
type Entry struct {
	Number   uint64
	Session  session.ID
	Deadline session.Instant
	Timeout  session.Reason // of an end at Deadline
}

var errNoteWaits = errors.New("a note from kill --local is waiting for the next process")

// LeaveNotes leaves all further notes of "curfew kill --local" to the next process. While there is one, no connection
// is admitted.
func (t *Terminator) LeaveNotes() {
	t.localKills.mu.Lock()
	defer t.localKills.mu.Unlock()
	t.localKills.left = true
}

// checkNoNote returns an error if there is a note that was not applied.
func (l *localKills) checkNoNote() error {
	if info, err := os.Stat(l.path); err == nil && info.Size() > l.read {
		return errNoteWaits
	}
	return nil
}

// Retire returns the open entries. From now on the terminator changes none of them, and begins no end.
func (t *Terminator) Retire() (list []Entry) {
	g := t.gate
	g.retired.Store(true)
	t.Statements.Retire()
	g.mu.Lock()
	entries := g.entries
	g.entries = map[uint64]*entry{}
	g.mu.Unlock()
	for number, e := range entries {
		e.mu.Lock()
		if e.open && !e.ended {
			list = append(list, Entry{number, e.session, e.deadline, e.timeout})
		}
		e.ended = true // for a call that has found the entry before
		e.mu.Unlock()
	}
	return list
}

// Settle waits until the ends that have begun are verified and reported, or ctx is done.
func (t *Terminator) Settle(ctx context.Context) {
	t.mu.Lock()
	jobs := append(slices.Collect(maps.Values(t.pending)), t.unused...)
	jobs = slices.AppendSeq(jobs, maps.Keys(t.unfinished))
	t.mu.Unlock()
	for _, j := range jobs {
		select {
		case <-j.done:
		case <-ctx.Done():
			return
		}
	}
}

// Adopt takes over the result of Retire. The table must have adopted the sessions. Adopt calls
// adoptConnections before it compares the entries with the table, because that can end a session.
func (t *Terminator) Adopt(entries []Entry, adoptConnections func()) {
	for _, carried := range entries {
		e := t.gate.entry(carried.Number)
		e.open, e.deadline, e.timeout = true, carried.Deadline, carried.Timeout
		e.session = carried.Session
	}
	adoptConnections()
	for _, e := range entries { // the old table may have been ahead of the kernel
		switch number, ends, ok := t.Table.NumberOf(e.Session); {
		case !ok || number != e.Number:
			if err := t.gate.shut(e.Number); err != nil {
				t.Log.Error("gate not shut: the session ends at its deadline", "session", e.Session, "error", err)
			}
		case ends != e.Deadline:
			t.Moved(e.Session, e.Number)
		}
		t.Relabel(e.Session, e.Number) // an earlier release has written fewer aliases
	}
}

// AdoptConnection is Register for a connection whose sockets are tagged already.
func (t *Terminator) AdoptConnection(c *session.Connection) (release func(session.Reason, error), err error) {
	_, c.Activity.Ignored = t.Limits.IdleRules(c.Service)
	number, err := t.Table.AdoptConnection(c)
	if err != nil {
		return nil, err
	}
	_, _, live := t.Table.NumberOf(c.Session()) // otherwise the old process ends it
	if live {
		t.gate.entry(number) // with enforcement in user space, it was not open
	}
	return t.releaser(c, number, t.Clock.Wall().Sub(c.Opened)), nil
}

// AdoptUpstream is RegisterUpstream for a socket that is tagged already.
func (t *Terminator) AdoptUpstream(c *session.Connection, socket session.Socket) (release func()) {
	e := t.gate.find(c.Number())
	if e == nil { // the session has ended
		return func() {}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.addUpstream(c, socket)
}

// relaysOf returns the relays through which connections are ended. Old processes get their orders now: a relay whose
// upstream socket is destroyed can no longer tell its client why.
func relaysOf(why error, conns ...*session.Connection) []session.Relay {
	relays := make([]session.Relay, len(conns))
	var waits map[int]func() session.Relay
	for i, c := range conns {
		relays[i] = c.Relay
		if remote, ok := c.Relay.(session.RemoteRelay); ok {
			if waits == nil {
				waits = map[int]func() session.Relay{}
			}
			waits[i] = remote.End(why)
		}
	}
	for i, wait := range waits {
		relays[i] = wait()
	}
	return relays
}
