// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// This file has what a conversation knows about the end of its statements.

// maxCloseDelay is how long a server may take to close a connection after the client's last message.
const maxCloseDelay = 2 * time.Second

// finishedLocked reports whether the server has ended its stream in a way that shows that no statement runs.
func (v *conversation) finishedLocked() bool {
	if !v.closed || v.unreachable || v.closedLate {
		return false
	}
	t, traceable := v.tracker.(wire.Traceable)
	return !traceable || t.EndsWithStream()
}

// closedByUpstream reports whether the upstream itself has ended the connection. A server that exits with unread bytes
// does that with a reset.
func (v *conversation) closedByUpstream() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return (v.closed || v.reset) && !v.unreachable
}

// awaitable is wire.Traceable.Awaitable.
func (v *conversation) awaitable(cancelFailed bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	t, traceable := v.tracker.(wire.Traceable)
	return traceable && t.Awaitable(cancelFailed)
}

// mustStayOpen is wire.Interruptible.MustStayOpen.
func (v *conversation) mustStayOpen() bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	t, ok := v.tracker.(wire.Interruptible)
	return ok && t.MustStayOpen()
}

// askTransactional calls ask with the tracker, and reports true, if the server has transactions.
func (v *conversation) askTransactional(ask func(wire.Transactional)) bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	t, ok := v.tracker.(wire.Transactional)
	if ok && !v.opaque {
		ask(t)
	}
	return ok && !v.opaque
}

// processStart makes a precise time fit into a word.
var processStart = time.Now()

// transactionStart returns when the present transaction began, or the statement outside of one. If that is unknown, it
// returns the same early time for all connections.
func (v *conversation) transactionStart() time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()
	return processStart.Add(v.begun)
}

// mayHoldLocks reports whether the end of the connection could free locks at the server.
func (v *conversation) mayHoldLocks() bool {
	_, transactional := v.tracker.(wire.Transactional)
	return transactional || v.isPassthrough()
}

// answerTime returns for how long to wait for the server's answer after a cancel has failed. The cancel has taken
// the time spent. ByAgent is false if the client has left.
func (v *conversation) answerTime(spent time.Duration, byAgent bool) time.Duration {
	if v.isPassthrough() { // no answer can be read
		return lastChance
	}

	v.mu.Lock()
	defer v.mu.Unlock()

	if t, ok := v.tracker.(wire.EarlySender); ok && byAgent && t.MaySendBeforeCommit() {
		return 0 // it could commit during the wait
	}
	return max(lastChance, answerTimeout-spent)
}

// sendsBeforeCommit is wire.EarlySender.SendsBeforeCommit.
func (v *conversation) sendsBeforeCommit() bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	t, ok := v.tracker.(wire.EarlySender)
	return ok && t.SendsBeforeCommit()
}

// closeLocked notes the end of the server's stream.
func (v *conversation) closeLocked() {
	// With passthrough, a client's last message gets no answer. A longer silence can be a statement, and a server does
	// not close in the middle of one without a word. A balancer does.
	if !v.closed && v.isPassthrough() && v.lastSender == clientEnd {
		waited := v.conn.proxy.cfg.Clock.Coarse().Sub(v.lastSent)
		v.closedLate = waited > maxCloseDelay
	}
	v.closed = true
}

// notePayloadLocked notes that payload has come from end i.
//
// With passthrough, the last sender is the only sign of a statement. So an idle MySQL client looks busy after it has
// closed a prepared statement, which gets no answer. Behind a balancer or a pooler, a busy client can look idle: if it
// closes during a statement, or if the statement goes on after a notice or a first result.
func (v *conversation) notePayloadLocked(i int) {
	v.lastSender = i
	if t, ok := v.tracker.(wire.Transactional); ok && i == clientEnd && !t.Continues() && v.tracker.State() == wire.Idle {
		v.begun = time.Since(processStart)
	}
	if v.opaque {
		v.lastSent = v.conn.proxy.cfg.Clock.Coarse()
	}
}

// noteError shows the conversation an error of the relay, if that is about the upstream's socket.
func (r *relay) noteError(err error) {
	if at, ok := errors.AsType[*legError](err); ok && at.leg == r.upstreamLeg && r.talk != nil {
		r.talk.socketFailed(err)
	}
}

// socketFailed notes an error of the upstream's socket. The kernel reports such an error only once. Afterwards, the
// socket reads like one that the server has closed.
func (v *conversation) socketFailed(err error) {
	errno, fromKernel := errors.AsType[syscall.Errno](err)
	isConsequence := errno == syscall.ENOTCONN || errno == syscall.EPIPE // of another error, or of the proxy's own shutdown
	if !fromKernel || isConsequence {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()

	// A reset is the usual end with passthrough: PostgreSQL exits without reading the client's last TLS record. A
	// connector passes that on as an end of the stream, so a reset from it means that it is lost.
	switch {
	case errno != syscall.ECONNRESET:
		v.unreachable = true
	case v.conn.service.connector != "":
	case v.isPassthrough():
		v.closeLocked()
	default:
		v.reset = true
	}
	v.updateLocked()
}

// disconnecting must be called before the proxy itself resets the upstream's socket.
func (v *conversation) disconnecting() { v.socketFailed(syscall.ECONNABORTED) }

func (v *conversation) isPassthrough() bool {
	_, opaque := v.tracker.(wire.Opaque)
	return opaque
}

// serverSpokeLast reports whether the last payload came from the server.
func (v *conversation) serverSpokeLast() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.lastSender == upstreamEnd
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
	if c.handler == nil {
		v.watched = true
		return
	}

	b, known := v.backendLocked()
	if !known {
		return
	}
	v.watched = true

	var err error
	if v.slot, err = c.proxy.cfg.Statements.Watch(c.entry(b, false)); err != nil {
		c.proxy.log.Error("this connection's statements would go unreported after a crash", "connection", c.id, "error", err,
			"hint", "is the run directory's file system full?")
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
