// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"cmp"
	"errors"
	"io"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/session"
)

// The goodbye tells a client why its connection ends: with a message of its protocol if the upstream has just completed one, and
// otherwise with a TLS alert. A stream that is cut short never ends like a complete one. After the end of a session, the gate in
// the kernel lets only the goodbye pass: see bpf/gate.h.

// words follows the messages of one upstream, so that the proxy can add a message of its own.
type words interface {
	// follow is called with all payload from the upstream, in any pieces.
	follow(p []byte)
	// goodbye returns the message that ends the connection. It returns nil while a message of the upstream is incomplete. Waiting says that
	// the client has sent something since the last message.
	goodbye(r Refused, waiting bool) []byte
}

// words returns the words for the upstream of c, or nil if its protocol has none.
func (c *conn) words() words {
	if p := cmp.Or(c.protocol, c.service.protocol); p.words != nil {
		return p.words()
	}
	return nil
}

// canceller is implemented by words that can stop a running query of the connection.
type canceller interface {
	// cancel returns what to send to the upstream on a new connection, or nil.
	cancel() []byte
}

const (
	// maxGoodbye is the number of bytes that the gate lets pass, with all TLS records.
	maxGoodbye = 512
	// goodbyeTimeout is how long the gate lets a goodbye pass.
	goodbyeTimeout = time.Second
)

var errNoGoodbye = errors.New("the client cannot be told now")

// afterGoodbye has what the proxy does after it has sent a goodbye: wait until the client has received it, and cancel the query.
type afterGoodbye struct {
	client int    // the client's socket, or -1
	cancel []byte // the request that cancels the upstream's query, or nil
	done   func(told bool)
	why    error // what the client is told when both pumps have stopped; nil: it was told
}

// Goodbye implements session.Relay.
func (c *conn) Goodbye(why error, done func(told bool)) bool {
	c.mu.Lock()
	f, pumps := c.flow, c.pumps
	c.mu.Unlock()
	if f != nil {
		return f.loop.call(f, func() { f.leave(why, done) })
	}
	return pumps != nil && pumps.stop(why, done)
}

// stop stops the pumps, if the client's protocol has words. The last pump then tells the client.
func (r *relay) stop(why error, done func(told bool)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.words == nil || r.pumps == nil || r.cause != nil || r.afterGoodbye != nil {
		return false
	}
	r.afterGoodbye = &afterGoodbye{client: -1, cancel: r.cancelRequest(), done: done, why: why}
	r.setCause(causeAborted)
	for _, tcp := range []*net.TCPConn{r.client, r.upstream} {
		_ = tcp.SetReadDeadline(time.Unix(1, 0)) // fails on a closed socket only
	}
	return true
}

func (r *relay) stopped() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.afterGoodbye != nil
}

// cancelRequest returns the request that cancels a running query, or nil.
func (r *relay) cancelRequest() []byte {
	if w, ok := r.words.(canceller); ok && r.record.Activity.Pending() {
		return w.cancel()
	}
	return nil
}

// tellStopped tells the client why its connection ends, after both pumps have stopped.
func (r *relay) tellStopped(why error) (told bool) {
	text := r.words.goodbye(r.refusal(why), r.record.Activity.Pending())
	if !r.clientEnded.Load() && text != nil {
		r.setDeadline(time.Now().Add(goodbyeTimeout))
		told = r.sendLast(func() error {
			if err := writeBytes(r.clientLeg, text); err != nil {
				return err
			}
			return r.clientLeg.closeWrite()
		})
	}
	_ = r.upstream.SetLinger(0) // what the client has sent may be incomplete, and must not look complete
	if !told {
		_ = r.client.SetLinger(0)
	}
	return told
}

// refusal describes the end of the connection for its client.
func (c *conn) refusal(why error) Refused {
	return Refused{Service: c.service.Name, Source: c.source, Session: c.session, Reason: session.ReasonOf(why), Err: why}
}

// sendLast calls send, which writes the last message and ends the stream. It lets that through the gate, and waits until the client has received
// it. It returns false if the client has not.
func (c *conn) sendLast(send func() error) (told bool) {
	raw, err := c.client.SyscallConn()
	if err != nil {
		return false
	}
	fd := -1
	if control := raw.Control(func(old uintptr) { fd, err = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) }); control != nil || err != nil {
		return false
	}
	defer unix.Close(fd)
	c.mu.Lock()
	permit := c.record.PermitGoodbye
	c.mu.Unlock()
	if !allSent(fd) || permit != nil && permit(fd) != nil {
		return false
	}
	discardInput(fd)
	return send() == nil && c.client.CloseWrite() == nil && waitAcknowledged(fd)
}

// leave ends the flow with a goodbye. If that is not possible, it resets the client.
func (f *flow) leave(why error, done func(told bool)) {
	if f.closed {
		done(false)
		return
	}
	f.setCause(causeAborted)
	f.afterGoodbye = &afterGoodbye{client: -1, cancel: f.cancelRequest(), done: done}
	err := f.sendGoodbye(f.refusal(why))
	if err == nil {
		f.afterGoodbye.client, err = unix.FcntlInt(uintptr(f.ends[clientEnd].fd), unix.F_DUPFD_CLOEXEC, 0)
	}
	f.shut(err != nil)
}

// sendGoodbye sends the goodbye and the end of the stream in one segment.
func (f *flow) sendGoodbye(r Refused) error {
	client, down := &f.ends[clientEnd], &f.ways[upstreamEnd]
	if down.ended || len(down.rest) > 0 || !allSent(client.fd) {
		return errNoGoodbye
	}
	message := f.lastMessage(r)
	if len(message) == 0 || len(message) > maxGoodbye {
		return errNoGoodbye
	}
	if permit := f.record.PermitGoodbye; permit != nil {
		if err := permit(client.fd); err != nil {
			return err
		}
	}
	discardInput(client.fd)
	if err := unix.Send(client.fd, message, unix.MSG_MORE|unix.MSG_NOSIGNAL); err != nil { // the end of the stream follows
		return err
	}
	return unix.Shutdown(client.fd, unix.SHUT_WR)
}

// allSent reports whether the kernel has sent all data of a socket. The gate drops the rest, so the client's stream has a gap.
func allSent(fd int) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.Notsent_bytes == 0
}

// lastMessage returns what to send to the client, or nil.
func (f *flow) lastMessage(r Refused) []byte {
	var text []byte
	if f.words != nil {
		text = f.words.goodbye(r, f.record.Activity.Pending())
	}
	tls := f.ends[clientEnd].tls
	switch {
	case tls == nil:
		return text
	case text != nil && !f.tunnel:
		return append(tls.record(typeApplication, text...), tls.closing()...)
	}
	var message []byte
	if text != nil {
		message = tls.record(typeApplication, text...)
	}
	tls.due = alertFor(r.Reason, r.Err) // "curfew connect" passes the text on, and learns from the alert that the session has ended
	return append(message, tls.pendingAlert()...)
}

// discardInput discards the received data of a socket. Closing a socket with unread data sends a reset, which can overtake the goodbye.
func discardInput(fd int) {
	c := getChunk(true)
	defer c.free()
	for {
		n, err := retry(func() (int, error) {
			n, _, err := unix.Recvfrom(fd, c.mem, unix.MSG_TRUNC|unix.MSG_DONTWAIT) // TCP discards instead of copying
			return n, err
		})
		if n <= 0 || err != nil {
			return
		}
	}
}

// deliver waits until the client has received the goodbye, and closes its socket.
func (w *afterGoodbye) deliver() {
	told := w.client >= 0 && waitAcknowledged(w.client)
	if w.client >= 0 {
		unix.Close(w.client)
	}
	w.done(told)
}

// waitAcknowledged waits until the peer has received everything, with the end of the stream. It returns false if that takes too long.
func waitAcknowledged(fd int) bool {
	until := time.Now().Add(goodbyeTimeout)
	for pause := 50 * time.Microsecond; !acknowledged(fd); pause = min(2*pause, 10*time.Millisecond) {
		if time.Now().After(until) {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

func acknowledged(fd int) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err != nil || info.State != unix.BPF_TCP_FIN_WAIT1 && info.State != unix.BPF_TCP_CLOSING && info.State != unix.BPF_TCP_LAST_ACK
}

// maxCancels limits the connections that cancel queries at the same time.
const maxCancels = 16

// cancelQuery stops a query that still runs, with a request on a new connection. Otherwise a database goes on until it sends the result.
func (c *conn) cancelQuery(request []byte) {
	select {
	case c.proxy.cancels <- struct{}{}:
	case <-time.After(c.service.Upstream.Timeout): // the upstream does not answer the others
		c.proxy.log.Warn("query not cancelled", "service", c.service.Name, "error", "too many at once")
		return
	}
	defer func() { <-c.proxy.cancels }()
	extra := &conn{proxy: c.proxy, id: c.id, session: c.session, source: c.source, client: c.client, service: c.service}
	l, err := extra.dial()
	if err == nil {
		defer extra.upstream.Close()
		extra.setUpstreamDeadline(time.Now().Add(c.service.Upstream.Timeout))
		if err = writeBytes(l, request); err == nil {
			_, err = l.read() // the upstream closes the connection when it has read the request
		}
	}
	if err != io.EOF && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, syscall.ECONNRESET) {
		c.proxy.log.Warn("query not cancelled", "service", c.service.Name, "error", err)
	}
}
