// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/session"
)

// gate keeps the entries of sessions in the kernel. A packet passes only while the entry of its session is open.
//
// Each session with an entry has a lock. It orders calls that must not overtake each other: opening the entry, moving its
// deadline, tagging sockets, the end.
type gate struct {
	table  *session.Table
	kernel *bpf.Tagger // nil with enforcement in user space: only the table knows connections

	permitGoodbye, holdUpstream, renewHold func(fd int) error // for session.Connection

	retired atomic.Bool // another process has the entries

	deadlineLocks [64]sync.Mutex // shared by connections; see lockDeadline

	mu      sync.Mutex
	entries map[uint64]*entry // by number of the session
}

// entry is the entry of a session. Its lock is held across BPF requests of a few microseconds, and delays connections of the
// same session only.
type entry struct {
	mu    sync.Mutex
	open  bool // the kernel has the entry
	ended bool // final
	// further counts the sockets from RegisterUpstream.
	further int
	// deadline is the one in the kernel, and timeout is the reason of an end at that time.
	deadline session.Instant
	timeout  session.Reason

	session session.ID // in the label
}

func newGate(table *session.Table, kernel *bpf.Tagger) *gate {
	g := &gate{table: table, kernel: kernel, entries: map[uint64]*entry{}}
	if kernel != nil {
		g.permitGoodbye, g.holdUpstream = kernel.Goodbye, kernel.HoldUpstream
		g.renewHold = kernel.RenewHold
	}
	return g
}

func (g *gate) entry(number uint64) *entry {
	g.mu.Lock()
	defer g.mu.Unlock()
	e := g.entries[number]
	if e == nil {
		e = &entry{}
		g.entries[number] = e
	}
	return e
}

// find returns the entry of a session, or nil.
func (g *gate) find(number uint64) *entry {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.entries[number]
}

func (g *gate) forget(number uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.entries, number)
}

var errEnded = errors.New("the session ended in the meantime")

// admit opens the session's entry, or moves its deadline, and tags both sockets.
func (g *gate) admit(number uint64, c *session.Connection, client, upstream *net.TCPConn) error {
	e := g.entry(number)
	e.mu.Lock()
	defer e.mu.Unlock()
	s, err := g.table.ByID(c.Session())
	if err != nil {
		if !e.open {
			g.forget(number)
		}
		return err
	}
	if e.ended {
		return errEnded
	}
	if g.kernel == nil {
		return errors.Join(tcpstate.KeepAlive(client), tcpstate.KeepAlive(upstream)) // otherwise Tag sets the timers
	}
	if e.open {
		err = g.kernel.Move(number, s.EndsAt())
	} else {
		e.session = s.ID
		err = g.kernel.Open(number, s.EndsAt(), g.labelOf(&s))
	}
	if err != nil {
		return fmt.Errorf("session entry: %w", err)
	}
	e.open = true
	e.setDeadline(&s)
	c.PermitGoodbye, c.HoldUpstream = g.permitGoodbye, g.holdUpstream
	c.RenewHold = g.renewHold
	if c.Client.Cookie == 0 { // otherwise it is tagged, and has got another upstream connection
		tagged, err := g.tag(c, client, session.ClientLeg)
		if err != nil {
			return fmt.Errorf("tag client leg: %w", err)
		}
		c.SetSockets(tagged, c.Upstream)
	}
	tagged, err := g.tag(c, upstream, session.UpstreamLeg)
	if c.SetSockets(c.Client, tagged); err != nil {
		return fmt.Errorf("tag upstream leg: %w", err)
	}
	return nil
}

// setDeadline notes the deadline that the kernel has accepted. The entry's lock is held.
func (e *entry) setDeadline(s *session.Session) {
	if e.deadline, e.timeout = s.EndsAt(), session.ReasonIdle; e.deadline == s.UsableUntil() {
		e.timeout = session.ReasonAbsolute
	}
}

// timedOut reports whether the deadline that the kernel has for a session is over, and which timeout that is.
func (g *gate) timedOut(number uint64, now session.Instant) (session.Reason, bool) {
	e := g.find(number)
	if e == nil {
		return "", false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.timeout, e.open && now >= e.deadline
}

// move sets the deadline of the session's entry to that of the table. bpf.ErrGone means that "curfew kill --local" has removed
// the entry, or that its old deadline has passed.
func (g *gate) move(id session.ID, number uint64) error {
	e := g.find(number)
	if e == nil {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	s, err := g.table.ByID(id)
	if err != nil || e.ended || !e.open || g.kernel == nil {
		return nil // after the end, shut removes the entry
	}
	if err = g.kernel.Move(number, s.EndsAt()); err == nil {
		e.setDeadline(&s)
	}
	return err
}

// rename gives an entry to the session that takes over, and moves its deadline. Errors are those of move.
func (g *gate) rename(o session.Takeover) error {
	if err := g.relabel(o.Number, o.New.ID); err != nil {
		return err
	}
	return g.move(o.New.ID, o.Number)
}

func (g *gate) relabel(number uint64, id session.ID) error {
	e := g.find(number)
	if e == nil {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	s, err := g.table.ByID(id)
	if err != nil || e.ended || !e.open || g.kernel == nil {
		return nil
	}
	e.session = id
	return g.kernel.Relabel(number, g.labelOf(&s))
}

func (g *gate) labelOf(s *session.Session) bpf.Label {
	names, earlier := g.table.Aliases(s.ID, labelRoom/session.ShortLen) // more than fit
	return newLabel(s, names, earlier)
}

// shut closes the gate on a session for good. When it returns, no payload passes and no connection is admitted.
func (g *gate) shut(number uint64) error {
	e := g.find(number)
	if e == nil {
		return nil // no connection was admitted; a late one finds the session ended in the table
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ended = true
	g.forget(number)
	if !e.open || g.kernel == nil {
		return nil
	}
	if err := g.kernel.End(number); !errors.Is(err, bpf.ErrGone) { // "curfew kill --local" may have removed it
		return err
	}
	return nil
}
