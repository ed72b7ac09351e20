// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"errors"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// CountPauses applies session.Table.Missed to the limits that services set for their connections.
func (t *Terminator) CountPauses() {
	entries, _ := t.Table.List(session.List{InUse: true})
	for _, e := range entries {
		for _, c := range e.Conns {
			if t.moveLimit(c) {
				t.timers.reset(c, t.cutAtDeadline)
			}
			t.idleTimers.restart(c, func() func() { return t.cutWhenIdle(c, session.MaxLifetime) }) // checks soon
		}
	}
}

// moveLimit reports whether the deadline of a connection has changed. One that has passed does not move.
func (t *Terminator) moveLimit(c *session.Connection) bool {
	missed := t.Table.Missed(c.Since)
	defer t.gate.lockDeadline(c).Unlock()

	old := c.End()
	if old.Reached(t.Clock.Boot()) {
		return false
	}

	c.SetMissed(missed)
	next := c.End().At
	if next == old.At {
		return false
	}

	if err := t.MoveSockets(c, next); err != nil && !errors.Is(err, bpf.ErrGone) {
		t.Log.Warn("deadline of a connection not changed in the kernel", "connection", c.ID, "error", err)
	}
	return true
}
