// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"io"
	"net"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// startFlow starts a flow for r in a loop. After an error, r still owns its sockets.
func startFlow(l *loop, r *relay) error {
	f := &flow{relay: r, loop: l}
	if err := r.detach(f); err != nil {
		return err
	}
	l.reserve(f)
	f.begin()
	return nil
}

// detached takes the place of the closed sockets of a flow, which would keep a tenth of its memory. Its methods fail.
var detached = new(net.TCPConn)

// detach moves both sockets from the poller of Go to f.
func (c *conn) detach(f *flow) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return c.cause.err
	}
	if f.loan.isOut() { // the connection is being ended, and the descriptor must stay valid
		return errAborted
	}
	for i, l := range []leg{f.clientLeg, f.upstreamLeg} {
		e := &f.ends[i]
		e.leg = l
		e.tls, _ = l.(*tls13Leg)
		e.takesFillers = socketOf(l).takesFillers
		var err error
		if e.fd, err = dupToKeep(l); err != nil {
			if i > 0 {
				unix.Close(f.ends[0].fd)
			}
			return err
		}
	}
	c.client.Close()
	c.upstream.Close()
	c.flow, c.sock = f, nil
	c.client, c.upstream = detached, detached
	for _, e := range f.ends { // the legs no longer read or write by themselves
		if e.tls != nil {
			e.tls.sock = nil
		} else {
			e.leg.(*plainLeg).sock = nil
		}
	}
	return nil
}

// dupToKeep is dup for a descriptor that stays open as long as the connection. It leaves the reserve.
func dupToKeep(l leg) (int, error) {
	fd, err := dup(l)
	if err != nil {
		return 0, err
	}
	if err := quota.CheckDescriptor(uintptr(fd), quota.Service); err != nil {
		unix.Close(fd)
		return 0, err
	}
	return fd, nil
}

// dup returns another descriptor of l's socket.
func dup(l leg) (fd int, err error) {
	cerr := socketOf(l).raw.Control(func(old uintptr) {
		fd, err = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0)
	})
	if cerr != nil {
		return 0, cerr
	}
	return fd, err
}

func socketOf(l leg) *socket {
	switch l := outermost(l).(type) {
	case *tls13Leg:
		return l.sock
	case *plainLeg:
		return l.sock
	case *stdLeg:
		return l.in.sock
	}
	return nil
}

// begin relays the data that was read before, and registers the sockets with epoll.
func (f *flow) begin() {
	for i := range f.ends {
		if err := f.readAhead(i); err != nil {
			f.broke(err)
		}
		if f.closed {
			return
		}
	}
	f.proceed(nil)
	if f.finishIfDone(); f.closed {
		return
	}
	if err := f.watch(); err != nil {
		f.loop.call(f, func() { // if it has a call already, that ends it
			if !f.closed {
				f.fail(err)
			}
		})
	}
}

// watch gives the flow to its loop. The loop must know it before its first event. Otherwise epoll would report that event
// again and again, and the loop could keep this goroutine from the CPU.
func (f *flow) watch() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.ends {
		f.ends[i].mask = f.wanted(i)
	}
	f.loop.publish(f)
	for i := range f.ends {
		if err := f.loop.control(unix.EPOLL_CTL_ADD, f, i); err != nil {
			return err
		}
	}
	return nil
}

// readAhead relays the bytes that were read before the flow began.
func (f *flow) readAhead(i int) error {
	e := &f.ends[i]
	switch {
	case e.tls == nil || f.ways[i].ended:
	case e.tls.err == io.EOF: // close_notify came with the last bytes of the start-up
		f.ways[i].ended = true
		return f.forward(i, getChunk(false))
	case e.tls.err != nil:
		return &legError{e.leg, e.tls.err}
	case len(e.tls.carry) > 0:
		c := getChunk(false)
		return f.decrypt(i, c, copy(c.mem, e.tls.carry))
	}
	return nil
}
