// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// A connection can have a deadline of its own: see session.Connection.End. The gate shuts at that instant without this
// process. A timer then tells the client, cancels statements and destroys the sockets.

// sameInstant is the largest change of a deadline that is ignored. Policy converts the same wall time at each review,
// and the results differ a little.
const sameInstant = 10 * time.Millisecond

// remoteSockets is a relay whose sockets are in another process.
type remoteSockets interface {
	// MoveDeadline makes that process call MoveSockets. It does not block.
	MoveDeadline(session.Instant)
}

// SetDeadline gives a connection the end that policy has named, in place of the last one. A deadline that has passed
// does not move, and the limit of the service stays. SetDeadline does not block.
func (t *Terminator) SetDeadline(c *session.Connection, end session.ConnectionEnd) {
	if t.gate.retired.Load() {
		return
	}
	if t.moveDeadline(c, end) {
		t.timers.reset(c, t.cutAtDeadline)
	} else if c.End().Reached(t.Clock.Boot()) {
		t.timers.fireNow(c) // timers stand still while the host is suspended
	}
}

// moveDeadline is SetDeadline without the timer. It reports whether the deadline has changed.
func (t *Terminator) moveDeadline(c *session.Connection, end session.ConnectionEnd) bool {
	defer t.gate.lockDeadline(c).Unlock()

	old := c.End()
	next := session.Earliest(end.At, c.Limit())
	if next.Sub(old.At).Abs() <= sameInstant || old.Reached(t.Clock.Boot()) {
		return false
	}

	err := t.MoveSockets(c, next)
	if err != nil && !errors.Is(err, bpf.ErrGone) {
		t.Log.Warn("deadline of a connection not changed in the kernel", "connection", c.ID, "error", err)
	}
	if putOff := session.Earliest(old.At, next) == old.At; err != nil && putOff {
		return false // the gate shuts at the old deadline
	}

	c.SetEnd(end)
	return true
}

// lockDeadline orders the moves of a connection's deadline and the tagging of its sockets. The caller must unlock the
// result.
func (g *gate) lockDeadline(c *session.Connection) *sync.Mutex {
	mu := &g.deadlineLocks[c.ID%uint64(len(g.deadlineLocks))]
	mu.Lock()
	return mu
}

// tag ties a socket to the session of a connection, with the connection's present deadline.
func (g *gate) tag(c *session.Connection, socket *net.TCPConn, leg session.Leg) (session.Socket, error) {
	defer g.lockDeadline(c).Unlock()
	return g.kernel.Tag(socket, c.Number(), leg, c.End().At)
}

// MoveSockets sets the deadline of a connection's sockets in the kernel, and does nothing else. It also works after
// Retire.
func (t *Terminator) MoveSockets(c *session.Connection, deadline session.Instant) error {
	if t.Kernel == nil {
		return nil
	}
	if remote, ok := c.Relay.(remoteSockets); ok {
		remote.MoveDeadline(deadline)
		return nil
	}
	if c.EachSocket == nil {
		return nil
	}
	return c.EachSocket(func(fd int) error { return t.Kernel.MoveSocket(fd, deadline) })
}

// cutAtDeadline starts the timer for the present deadline of a connection. It returns nil if there is none.
func (t *Terminator) cutAtDeadline(c *session.Connection) *time.Timer {
	deadline := c.End().At
	if deadline == 0 {
		return nil
	}

	return time.AfterFunc(deadline.Sub(t.Clock.Boot()), func() {
		if end := c.End(); end.At == deadline && c.Cause() == "" {
			t.StartCut(c, end.Why)
		}
	})
}

// deadlineTimers has the timers of all registered connections. It is safe for concurrent use.
type deadlineTimers struct {
	mu     sync.Mutex
	byConn map[*session.Connection]*time.Timer // nil without a deadline
}

func (d *deadlineTimers) add(c *session.Connection, start func(*session.Connection) *time.Timer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.byConn[c] = start(c)
}

// reset replaces the timer of a connection. It does nothing before add and after remove.
func (d *deadlineTimers) reset(c *session.Connection, start func(*session.Connection) *time.Timer) {
	d.mu.Lock()
	defer d.mu.Unlock()

	timer, registered := d.byConn[c]
	if timer != nil {
		timer.Stop()
	}
	if registered {
		d.byConn[c] = start(c)
	}
}

// fireNow makes the timer of a connection fire, unless it has done so.
func (d *deadlineTimers) fireNow(c *session.Connection) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if timer := d.byConn[c]; timer != nil && timer.Stop() {
		timer.Reset(0)
	}
}

func (d *deadlineTimers) remove(c *session.Connection) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if timer := d.byConn[c]; timer != nil {
		timer.Stop()
	}
	delete(d.byConn, c)
}
