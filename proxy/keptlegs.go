// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// keptLegs returns the legs of a connection that may get a filler now. It has none before it is registered, or once it
// is being ended.
func (c *conn) keptLegs() (legs []keptLeg) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.cause != nil:
		return nil
	case c.browser:
		return c.sockets.keptLegs()
	case c.flow != nil:
		for end := range c.flow.ends {
			if c.flow.ends[end].takesFillers {
				legs = append(legs, keptFlowEnd{c.flow, end})
			}
		}
	case c.pumps != nil && c.pumps.afterGoodbye == nil:
		for end, l := range []leg{c.pumps.clientLeg, c.pumps.upstreamLeg} {
			if s := socketOf(l); s != nil && s.takesFillers {
				legs = append(legs, keptSocket{s, c.pumps, end})
			}
		}
	}
	return legs
}

// mayHaveClosed reports whether the peer at one end can have closed its socket, with data still on the way. It would
// answer a filler with a reset, and a middlebox would then drop that data.
func (r *relay) mayHaveClosed(end int, s tcpstate.State) bool {
	return r.written[end].Load() && s.Unread > 0
}

// keptSocket is a keptLeg that goroutines write to.
type keptSocket struct {
	*socket
	relay *relay // nil for a web application
	end   int
}

func (k keptSocket) use(f func(fd int)) {
	_ = k.raw.Control(func(fd uintptr) { f(int(fd)) }) // an error means closed
}

func (k keptSocket) fill(quiet time.Duration) {
	if k.relay != nil && k.relay.stopped() {
		return
	}

	k.use(func(fd int) {
		k.writing.Lock()
		defer k.writing.Unlock()

		s := tcpstate.OfDescriptor(fd)
		if k.midWrite || !needsFiller(s, quiet) || k.relay != nil && k.relay.mayHaveClosed(k.end, s) {
			return
		}
		if _, err := unix.Write(fd, fillerRecord); err != nil && err != unix.EAGAIN && err != unix.EINTR {
			_ = k.writeFailedLocked("write", err) // the reader gets it
		}
	})
}

// keptFlowEnd is a keptLeg that a loop writes to.
type keptFlowEnd struct {
	flow *flow
	end  int
}

func (k keptFlowEnd) use(f func(fd int)) {
	k.flow.mu.Lock()
	defer k.flow.mu.Unlock()

	if !k.flow.closed {
		f(k.flow.ends[k.end].fd)
	}
}

func (k keptFlowEnd) fill(quiet time.Duration) {
	f := k.flow
	f.loop.addChore(f, func() {
		if f.closed || len(f.ways[1-k.end].rest) > 0 {
			return
		}

		fd := f.ends[k.end].fd
		if s := tcpstate.OfDescriptor(fd); !needsFiller(s, quiet) || f.mayHaveClosed(k.end, s) {
			return
		}
		if _, err := sendFrom(fd, [][]byte{fillerRecord}); err != nil && err != unix.EAGAIN {
			f.proceed(f.endError(k.end, "write", err))
			f.finishIfDone()
			f.wait()
		}
	})
}

// webSocket is a legSocket for package web, which needs write deadlines.
type webSocket struct{ legSocket }

func (c webSocket) SetWriteDeadline(t time.Time) error { return c.Conn.SetWriteDeadline(t) }
