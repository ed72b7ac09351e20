// SPDX-License-Identifier: Apache-2.0

package proxy

import "github.com/curfew-proxy/curfew/proxy/internal/wire"

// This file has what a conversation knows about the end of its statements.

// finishedLocked reports whether the server has ended its stream in a way that shows that no statement runs.
func (v *conversation) finishedLocked() bool {
	if !v.closed {
		return false
	}
	t, traceable := v.tracker.(wire.Traceable)
	return !traceable || t.EndsWithStream()
}

// overhear shows the tracker what the server has sent since the cancel began. It reports whether all statements are
// over, and whether the server has ended its stream.
func (v *conversation) overhear() (over, closed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer v.conn.recoverTo(new(error))

	err := v.offerHeldLocked(upstreamEnd, new(wire.Use))
	v.due = [2]queue{}
	running, _ := v.tracker.Running()
	return err == nil && running == 0 || v.finishedLocked(), v.closed
}

// backend returns nil if the statements cannot be looked for.
func (v *conversation) backend() *wire.Backend {
	v.mu.Lock()
	defer v.mu.Unlock()
	b, _ := v.backendLocked()
	return b
}

func (v *conversation) backendLocked() (_ *wire.Backend, known bool) {
	t, traceable := v.tracker.(wire.Traceable)
	if !traceable {
		return nil, true
	}
	b, known := t.Backend()
	return &b, known
}

// updateSlotLocked leaves the state for the process after a crash. It comes before a request goes to the server.
func (v *conversation) updateSlotLocked(state wire.State) {
	if !v.watched {
		v.watchLocked()
	}
	v.slot.SetBusy(state != wire.Idle && !v.finishedLocked())
}

func (v *conversation) watchLocked() {
	c := v.conn
	list := c.proxy.cfg.Statements
	if list == nil || c.handler == nil {
		v.watched = true
		return
	}

	b, known := v.backendLocked()
	if !known {
		return
	}
	v.watched = true

	var err error
	if v.slot, err = list.Watch(c.entry(b)); err != nil {
		c.proxy.log.Error("a crash would hide the statements of this connection", "connection", c.id, "error", err,
			"hint", "is the file system of the run directory full?")
	}
}

// freeSlot is for a connection whose statements are over or listed. V may be nil.
func (v *conversation) freeSlot() {
	if v == nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()

	v.slot.Free()
	v.slot = nil
	v.watched = true
}
