// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"io"
	"net"
	"net/netip"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// flow is a relay without goroutines, for legs that are plain or a tls13Leg. Two plain legs get one only if their
// protocol is followed. A loop calls it for the events of its sockets. Each direction has these states:
//
//	reading --all sent--> reading
//	reading --dst is full--> sending: src is not read, and the flow holds the chunk
//	sending --dst took the rest--> reading
//	either  --src has ended, and all is sent--> done: dst is closed for writing
//	either  --src was cut short, and dst is plain--> dst is reset after it has acknowledged all
//
// When both directions are done, or after an error, the flow closes its sockets; reset.go has the exception. Between
// events, an idle flow holds no buffer. Only the loop may call its methods, except for interrupt. Before the loop knows
// the flow, its creator may call them.
type flow struct {
	*relay
	loop             *loop
	slot, generation int32
	ends             [2]flowEnd
	ways             [2]flowWay // by the end that is read

	mu     sync.Mutex // guards the descriptors against interrupt, and their masks against watch
	closed bool
}

// The ends of a flow.
const (
	clientEnd   = 0
	upstreamEnd = 1
)

// edge makes epoll report each change once.
const edge = unix.EPOLLET & (1<<32 - 1)

// flowEnd is one socket. Only the loop waits for it. The poller of Go would also wake up for each packet.
type flowEnd struct {
	fd           int
	mask         uint32 // what epoll waits for
	gone         bool   // the peer has reset the connection
	takesFillers bool   // see socket
	leg          leg
	tls          *tls13Leg // leg, if it is a tls13Leg
}

// flowWay is one direction.
type flowWay struct {
	held  *chunk   // has the memory of rest; or nil
	rest  [][]byte // not sent yet
	last  int      // the length of the last read
	ended bool     // src will send no more
	cut   bool     // it ended without close_notify, or with a reset
	reset bool     // src has reported a reset, so the end of its stream is no proper one
	late  bool     // src has ended, but the conversation still has bytes of it; ended follows
	done  bool     // and dst was closed for writing
}

// drop frees what the way has not sent.
func (w *flowWay) drop() {
	if w.held != nil {
		w.held.free()
		w.held, w.rest = nil, nil
	}
}

// flows reports whether a flow relays between two legs. Payload between plain legs can stay in the kernel, unless the proxy must follow it.
func flows(client, upstream leg, follow bool) bool {
	known := func(l leg) (tls, ok bool) {
		switch l.(type) {
		case *tls13Leg:
			return true, true
		case *plainLeg:
			return false, true
		}
		return false, false
	}
	clientTLS, ok1 := known(client)
	upstreamTLS, ok2 := known(upstream)
	return ok1 && ok2 && (clientTLS || upstreamTLS || follow)
}

// handle handles an event of end i.
func (f *flow) handle(i int, events uint32) {
	const trouble = unix.EPOLLERR | unix.EPOLLHUP
	out := &f.ways[1-i]
	var err error
	switch {
	case events&trouble != 0 && f.aborted():
		err = errAborted
	case len(out.rest) > 0 && events&(unix.EPOLLOUT|trouble) != 0:
		err = f.flush(1 - i)
	case events&trouble != 0 && !f.reads(i):
		err = f.socketError(i)
	}
	if err == nil && f.reads(i) && events&(unix.EPOLLIN|trouble) != 0 {
		err = f.read(i)
	}
	f.proceed(err)
	f.finishIfDone()
	f.wait()
}

// proceed handles the result of a read or write, and sends the backlog.
func (f *flow) proceed(err error) {
	if err == nil {
		err = f.sendBacklog()
	}
	for ; err != nil; err = f.sendBacklog() {
		f.noteError(err)
		f.loop.runCall(f) // if the error follows from the end of the session, the goodbye was ordered before
		if !f.closed {
			f.broke(err)
		}
		if f.closed {
			return
		}
	}
}

// reads reports whether the flow takes more bytes from end i now. A client's bytes can cause replies of the tracker, so
// it must have read those first.
func (f *flow) reads(i int) bool {
	w := &f.ways[i]
	return !w.ended && !w.late && len(w.rest) == 0 && !f.talk.holds(i) && !f.talk.holds(upstreamEnd)
}

// socketError returns the pending error of a socket that is neither read nor written.
func (f *flow) socketError(i int) error {
	e := &f.ends[i]
	code, err := unix.GetsockoptInt(e.fd, unix.SOL_SOCKET, unix.SO_ERROR)
	if err == nil && code != 0 {
		err = unix.Errno(code)
	}
	if err != nil {
		return f.endError(i, "wait", err)
	}
	return nil
}

// endError describes the error of a system call on end i.
func (f *flow) endError(i int, op string, err error) error {
	peer := net.TCPAddrFromAddrPort([...]netip.AddrPort{f.source, f.server}[i])
	return &legError{f.ends[i].leg, &net.OpError{Op: op, Net: "tcp", Addr: peer, Err: err}}
}

// read moves one chunk from end i to the other.
func (f *flow) read(i int) error {
	e, w := &f.ends[i], &f.ways[i]
	c := f.chunkFor(i)
	held := 0
	var n int
	var err error
	if e.tls != nil {
		held = copy(c.mem, e.tls.carry)
		n, err = receiveInto(e.fd, c.mem[held:])
	} else {
		n, err = receiveInto(e.fd, c.scatter()...)
	}
	switch {
	case err == unix.EAGAIN:
		c.free()
		return nil
	case err != nil:
		c.free()
		return f.endError(i, "read", err)
	}
	f.loop.poller.noteRead(n)
	w.last = n
	w.ended = n == 0
	w.cut = w.ended && (e.tls != nil || w.reset)
	if e.tls != nil && n > 0 {
		return f.decrypt(i, c, held+n)
	}
	c.scattered(n)
	return f.forward(i, c)
}

// chunkFor returns the chunk for a read from end i. A large one saves wake-ups of the loop and of the peers. It would
// delay other flows, so it is for a loop that has no other event to serve. A conversation can keep a copy of a client's
// whole read, outside the limit of large chunks.
func (f *flow) chunkFor(i int) *chunk {
	last, mayBeKept := f.ways[i].last, i == clientEnd && f.talk != nil
	if last >= bulkRecords*maxPayload/2 && len(f.loop.poller.events) == 1 && !mayBeKept {
		return getLargeChunk()
	}
	return getChunk(last >= maxPayload)
}

// decrypt forwards the payload of n bytes of records.
func (f *flow) decrypt(i int, c *chunk, n int) error {
	e := &f.ends[i]
	used, err := e.tls.open(c, n)
	e.tls.keep(c.mem[used:n])
	if err == io.EOF || f.answersBareEnd(i, err) {
		f.ways[i].ended = true
	} else if err != nil {
		c.free()
		f.alert(i)
		return &legError{e.leg, err}
	}
	return f.forward(i, c)
}

// alert sends a TLS alert about invalid records, if that does not block.
func (f *flow) alert(i int) {
	if record := f.ends[i].tls.pendingAlert(); record != nil && len(f.ways[1-i].rest) == 0 {
		_, _ = unix.Write(f.ends[i].fd, record) // best effort: the connection ends either way
	}
}

// forward sends a chunk from end i, and then the end of the stream, if that was read.
func (f *flow) forward(i int, c *chunk) error {
	w := &f.ways[i]
	if n := c.payload(); n > 0 {
		f.note[i](n)
	}
	if f.talk != nil {
		if err := f.talk.filter(i, c); err != nil {
			c.free()
			return err
		}
		if w.ended && !(w.cut && w.reset) && i == upstreamEnd && f.talk.serverEnded(w.cut) {
			w.cut = false
		}
		if w.ended && f.talk.holds(i) {
			w.ended, w.late = false, true
		}
	}
	return f.send(i, c)
}

// sendBacklog sends the bytes that the conversation has released, as far as the sockets take them.
func (f *flow) sendBacklog() error {
	for i := range f.ways {
		for w := &f.ways[i]; !w.ended && len(w.rest) == 0; {
			c := f.talk.next(i)
			if c == nil && w.late && !f.talk.holds(i) {
				c, w.ended = getChunk(false), true
			}
			if c == nil {
				break
			}
			if err := f.send(i, c); err != nil {
				return err
			}
		}
	}

	if len(f.ways[upstreamEnd].rest) == 0 {
		return f.talk.failure()
	}
	return nil
}

// send sends a chunk on way i, and then the end of the stream, if that way has ended.
func (f *flow) send(i int, c *chunk) error {
	w, dst := &f.ways[i], &f.ends[1-i]
	switch {
	case dst.tls == nil:
		w.rest = c.gather()
	case w.ended && !w.cut && (i == upstreamEnd || !f.chooseBareEnd()):
		w.rest = dst.tls.seal(c, dst.tls.closing)
	default:
		w.rest = dst.tls.seal(c, nil)
	}
	w.held = c
	return f.flush(i)
}

// flush sends the rest of way i, and then the end of the stream, if that was read.
func (f *flow) flush(i int) error {
	w, dst := &f.ways[i], &f.ends[1-i]
	for len(w.rest) > 0 {
		n, err := sendFrom(dst.fd, w.rest)
		if err == unix.EAGAIN {
			return nil
		}
		if err != nil {
			return f.endError(1-i, "write", err)
		}
		w.rest = consume(w.rest, n)
	}
	w.drop()
	if w.ended && !w.done {
		return f.end(i)
	}
	return nil
}

// end closes the destination of way i for writing, after all data was sent.
func (f *flow) end(i int) error {
	w, dst := &f.ways[i], &f.ends[1-i]
	c := &cause{reason: f.closedBy(f.ends[i].leg)}
	if w.cut {
		c.err = errTruncated
	}
	f.setCause(c)
	defer f.written[1-i].Store(true)
	toConnector := i == clientEnd && f.service.connector != ""
	if w.cut && (w.reset || dst.tls == nil || f.talk.hasStatements()) {
		go f.resetWhenDelivered(1 - i) // this ends the flow
		return nil
	}
	if w.cut || !toConnector { // as in socket.afterCloseNotify
		if err := unix.Shutdown(dst.fd, unix.SHUT_WR); err != nil {
			return f.endError(1-i, "shutdown", err)
		}
	}
	w.done = true
	return nil
}

// wanted returns the events that epoll should report for end i. If there are none, epoll reports errors only once, because an error can
// last as long as the other end does not read.
func (f *flow) wanted(i int) (mask uint32) {
	if f.reads(i) {
		mask |= unix.EPOLLIN
	}
	if len(f.ways[1-i].rest) > 0 {
		mask |= unix.EPOLLOUT
	}
	if mask == 0 {
		return edge
	}
	return mask
}

// wait updates the events that epoll reports.
func (f *flow) wait() {
	if f.closed {
		return
	}
	f.talk.setStalled(len(f.ways[upstreamEnd].rest) > 0)
	for i := range f.ends {
		if mask := f.wanted(i); mask != f.ends[i].mask {
			f.mu.Lock()
			f.ends[i].mask = mask
			err := f.loop.control(unix.EPOLL_CTL_MOD, f, i)
			if f.mu.Unlock(); err != nil {
				f.fail(err)
				return
			}
		}
	}
}

func (f *flow) finishIfDone() {
	if !f.closed && f.ways[clientEnd].done && f.ways[upstreamEnd].done {
		f.deliverViaConnector(f.ends[upstreamEnd].fd)
		f.shut(false)
	}
}

// fail resets both ends.
func (f *flow) fail(err error) {
	f.setCause(f.causeOf(err))
	if isRefusedCommand(err) {
		f.shutWithGoodbye(err, func(bool) {})
		return
	}
	f.shut(true)
}

// shut closes both sockets, and ends the relay.
func (f *flow) shut(reset bool) {
	cancelling := f.cancelAtEnd()
	spared := cancelling || f.keepsLocks()
	f.mu.Lock()
	shared := f.loan.isOut() || f.afterGoodbye != nil || f.delivery != nil
	f.closed = true
	if !spared && (reset || f.afterGoodbye != nil) {
		f.resetUpstream(f.ends[upstreamEnd].fd)
	}
	for i := range f.ends {
		cutShort := i == upstreamEnd && f.afterGoodbye != nil // what the client has sent must not look complete
		staysOpen := i == upstreamEnd && f.delivery != nil
		if !reset && !cutShort && !staysOpen { // see deliverOnClose
			_ = unix.SetsockoptLinger(f.ends[i].fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{})
		}
		if shared { // epoll reports a socket until its last descriptor is closed
			_ = f.loop.control(unix.EPOLL_CTL_DEL, f, i) // fails if the flow has not begun
		}
		f.ways[i].drop()
	}
	unix.Close(f.ends[clientEnd].fd)
	f.loan.end(func() { unix.Close(f.ends[upstreamEnd].fd) })
	f.mu.Unlock()
	f.loop.remove(f)

	// The callbacks must not delay other flows. They cost more than a goodbye, for which thousands of clients may wait.
	if f.afterGoodbye != nil && !cancelling {
		f.loop.goAfterCalls(f.finish)
	} else {
		go f.finish()
	}
}

// interrupt resets both sockets. The loop then ends the flow. It does not block, and any goroutine may call it.
// Spared leaves the upstream's socket to a cancel, or to keptLocks.
func (f *flow) interrupt(spared bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed {
		if disconnect(f.ends[clientEnd].fd); !spared {
			disconnect(f.ends[upstreamEnd].fd)
		}
	}
}

// disconnect resets a TCP connection with connect(2) to AF_UNSPEC. The socket then reports an error.
func disconnect(fd int) {
	unspec := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	_, _, _ = unix.RawSyscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&unspec)), unsafe.Sizeof(unspec)) // ENOTCONN: it has ended already
}
