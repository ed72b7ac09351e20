// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"sync"
	"syscall"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// A peer can send its last bytes and reset its connection, for example to refuse an upload. The kernel still has those
// bytes, but a reset of the other leg would drop them. So all three relays take these steps:
//
//	stop sending to the peer -> relay what it has sent -> wait until the other peer has that -> reset both legs
//
// The end of a session never waits for this.

// resetEnd returns the end whose peer has caused err with a reset. Without ok, the relay must fail at once. That also
// holds for a database's client, whose statements are then cancelled.
func (r *relay) resetEnd(err error) (end int, ok bool) {
	at, ok := errors.AsType[*legError](err)
	if !ok || !isReset(err) || r.aborted() {
		return 0, false
	}
	end = r.endOf(at.leg)
	return end, end == upstreamEnd || r.handler == nil
}

func isReset(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ENOTCONN)
}

func (r *relay) endOf(l leg) int {
	if l == r.clientLeg {
		return clientEnd
	}
	return upstreamEnd
}

func (c *conn) aborted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause != nil
}

// resetWhenDelivered resets both legs when the peer at one end has all that the relay has for it. It blocks until then,
// or until the relay ends in another way. The cause must be set.
//
// A connector takes a reset for the end of a session, and drops what it holds. So it gets a FIN, and resets by itself
// when its server has everything. A database's statements must not wait for that.
func (r *relay) resetWhenDelivered(end int) {
	viaConnector := end == upstreamEnd && r.service.connector != "" && r.service.newHandler == nil
	shut := sync.OnceFunc(r.shutUpstream)
	tcpstate.AwaitDelivery(func() (tcpstate.State, bool) {
		more := !r.written[end].Load() // first, so that the state includes the last write
		s := r.stateOf(end)
		s.Closed = s.Closed || r.aborted() || r.stopped()
		if viaConnector && !more && !s.Closed {
			shut()
			more, s.PeerFull = true, true // its server may be blocked in a write
		}
		return s, more
	})
	r.abort(r.end.Load())
}

// shutUpstream sends a FIN to the upstream, or else resets both legs.
func (r *relay) shutUpstream() {
	fd, err := r.borrowUpstream()
	if err != nil {
		r.abort(r.end.Load())
		return
	}
	_ = syscall.Shutdown(fd, syscall.SHUT_WR) // fails if the connection is over
	r.loan.giveBack()
}

// broke handles an error of the flow.
func (f *flow) broke(err error) {
	i, ok := f.resetEnd(err)
	if !ok || f.ends[1-i].gone {
		f.fail(err)
		return
	}
	// The kernel reports a reset once, and then an end of the stream. EPIPE means that the stream was complete.
	if errors.Is(err, syscall.ECONNRESET) {
		f.ways[i].reset = true
	}
	if !f.ends[i].gone {
		f.ends[i].gone, f.ways[1-i].ended = true, true
		f.ways[1-i].drop()
		f.setCause(f.causeOf(err))
		go f.resetWhenDelivered(1 - i) // this ends the flow
	}
}
