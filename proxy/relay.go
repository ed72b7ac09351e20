// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"io"
	"sync/atomic"
	"syscall"

	"github.com/curfew-proxy/curfew/internal/session"
)

// relay moves the payload of a registered connection: with a flow if the legs allow that, and otherwise with a goroutine for each
// direction.
type relay struct {
	*conn
	clientLeg, upstreamLeg leg
	release                func(session.Reason, error)
	running                atomic.Int32
	end                    atomic.Pointer[cause] // why the relay ends; see setCause
	talk                   *conversation         // nil if the payload is not followed
	cancellation           cancellation
	kept                   atomic.Pointer[keptLocks]
	loan                   upstreamLoan
	afterGoodbye           *afterGoodbye  // the client is told why the connection ends; or nil
	delivery               *delivery      // of the rest, after both streams have ended; or nil
	clientEnded            atomic.Bool    // the client's stream has ended or is broken; used by pumps only
	bareEnd                atomic.Bool    // see bareend.go
	resetLost              atomic.Bool    // see lostreset.go
	written                [2]atomic.Bool // by end: the relay has written all that it has for that end
	note                   [2]func(int)   // by end: gets the size of each read
}

// startRelay starts a relay, which then owns the connection. It does not wait.
func startRelay(c *conn, client, upstream leg, talk *conversation, release func(session.Reason, error)) {
	r := &relay{conn: c, clientLeg: client, upstreamLeg: upstream, release: release, talk: talk}
	r.note = r.notes()
	c.mu.Lock()
	c.started, c.session = r, nil
	c.mu.Unlock()
	if flows(client, upstream, talk != nil) && startFlow(c.proxy.loops[c.id%uint64(len(c.proxy.loops))], r) == nil {
		return
	}
	r.running.Store(2)
	c.mu.Lock()
	c.pumps = r
	c.mu.Unlock()
	up, down := r.pumpFuncs()
	go func() { r.ended(client, upstream, up()) }()
	go func() { r.ended(upstream, client, down()) }()
}

// pumpFuncs returns the functions that relay each direction until its end.
func (r *relay) pumpFuncs() (up, down func() error) {
	if r.talk != nil {
		p := &trackedPumps{relay: r}
		return p.up, p.down
	}
	return func() error { return move(r.upstreamLeg, r.clientLeg, r.note[clientEnd]) },
		func() error { return move(r.clientLeg, r.upstreamLeg, r.note[upstreamEnd]) }
}

// move relays one direction until its end. Between two plain legs, the payload stays in the kernel.
func move(dst, src leg, note func(int)) error {
	from, ok := src.(*plainLeg)
	to, both := dst.(*plainLeg)
	if ok && both {
		return splice(to, from, note)
	}
	return pump(dst, src, note)
}

// ended handles the end of one direction.
func (r *relay) ended(src, dst leg, err error) {
	r.noteError(err)
	if isRefusedCommand(err) && r.stop(r.causeOf(err), err, func(bool) {}) {
		r.limitWrites()
	}

	if !r.stopped() {
		if src == r.upstreamLeg {
			r.clientEnded.Store(true)
		}
		r.passEnd(src, dst, err)
	} else if at, ok := errors.AsType[*legError](err); ok && at.leg == r.clientLeg && src == r.upstreamLeg {
		r.clientEnded.Store(true)
	}
	if r.running.Add(-1) == 0 {
		r.finish()
	}
}

// passEnd shows dst whether the stream of src was complete, cut short or reset. Any other error resets both at once.
func (r *relay) passEnd(src, dst leg, err error) {
	switch {
	case err == io.EOF:
		r.setCause(&cause{reason: r.closedBy(src)})
		if src == r.clientLeg && r.chooseBareEnd() {
			err = errorAt(dst, dst.truncate())
		} else {
			err = errorAt(dst, dst.closeWrite())
		}
	case errors.Is(err, io.ErrUnexpectedEOF):
		r.setCause(&cause{r.closedBy(src), err})
		if !r.talk.hasStatements() { // otherwise the reset below cancels them
			err = errorAt(dst, dst.truncate())
		}
	}
	r.written[r.endOf(dst)].Store(true)
	if err == nil {
		return
	}
	r.setCause(r.causeOf(err))
	switch gone, ok := r.resetEnd(err); {
	case ok:
		r.resetWhenDelivered(1 - gone)
	case errors.Is(err, errNeedsReset):
		r.resetWhenDelivered(r.endOf(dst))
	default:
		r.abort(r.end.Load())
	}
}

func (r *relay) closedBy(l leg) session.Reason {
	if l == r.clientLeg {
		return session.ReasonClientClosed
	}
	return session.ReasonUpstreamClosed
}

func (r *relay) causeOf(err error) *cause {
	var at *legError
	switch {
	case errors.Is(err, errPanic):
		return &cause{session.ReasonInternal, err}
	case errors.Is(err, syscall.ECONNABORTED):
		// The socket was destroyed in the kernel.
		return &cause{session.ReasonDestroyed, err}
	case errors.As(err, &at) && isReset(err):
		return &cause{r.closedBy(at.leg), err}
	}
	return &cause{session.ReasonRelayError, err}
}

// setCause records why the relay ends. The first cause counts, unless a later one is ReasonDestroyed: only one of the two directions sees
// that a socket was destroyed, and the other one may end first.
// A stop of the proxy also replaces an earlier half-close.
func (r *relay) setCause(c *cause) {
	if !r.end.CompareAndSwap(nil, c) && (c.reason == session.ReasonDestroyed || c == causeDrain) {
		r.end.Store(c)
	}
}

// finish closes both sockets, and releases the connection.
func (r *relay) finish() {
	end := r.end.Load()
	r.mu.Lock()
	r.pumps = nil // too late for a goodbye
	if outside := r.cause; outside == causeAborted || outside == causeDrain || outside == causePause {
		end = outside
	}
	r.mu.Unlock()
	limit, destroyed := r.record.Deadline, end.reason == session.ReasonDestroyed
	if destroyed && limit != 0 && r.proxy.cfg.Clock.Boot() >= limit {
		end = &cause{session.ReasonServiceLimit, end.err}
	}

	var goodbye []byte
	if w := r.afterGoodbye; w != nil && w.why != nil {
		goodbye = r.talk.goodbye(r.refusal(w.why))
	}
	if x := r.prepareCancel(); x != nil {
		x.work.Go(x.server.listen)
	}

	switch w := r.afterGoodbye; {
	case w != nil && w.why != nil:
		w.done(r.tellStopped(w.why, goodbye))
	case w != nil:
		w.deliver()
	default:
		r.deliverUnlessAborted(r.client)
		r.deliverPumpedUpstream()
	}
	if cancelling := r.cancelAtEnd(); destroyed && !cancelling && !r.keepsLocks() {
		r.resetPumpedUpstream()
	}
	r.client.Close()
	r.loan.end(func() { r.upstream.Close() })
	if r.delivery != nil {
		r.freePlace()
		r.delivery.await(r.service.PauseTimeout)
	}
	r.cancellation.wait()
	r.talk.freeSlot()
	growStack() // not before the waits, in which thousands of connections can be
	r.release(end.reason, end.err)
	r.freePlace()
	r.cancellation.finish()
	r.awaitFreedLocks()
	r.repeatLostReset()

	inOrder := r.written[upstreamEnd].Load() && r.written[clientEnd].Load() && end.err == nil
	if !inOrder && end.reason != session.ReasonUpstreamClosed {
		r.far.repeatReset()
	}
	r.leave()
}
