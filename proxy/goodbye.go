// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// The goodbye tells a client why its connection ends: with a message of its protocol if the upstream has just completed one, and
// otherwise with a TLS alert. A stream that is cut short never ends like a complete one. After the end of a session, the gate in
// the kernel lets only the goodbye pass: see bpf/gate.h.

const (
	// maxGoodbye is the number of bytes that the gate lets pass, with all TLS records.
	maxGoodbye = 512
	// goodbyeTimeout is how long the gate lets a goodbye pass.
	goodbyeTimeout = time.Second
)

var errNoGoodbye = errors.New("the client can't be notified right now")

// afterGoodbye has what the proxy does after it has sent a goodbye: wait until the client has received it.
type afterGoodbye struct {
	client int // the client's socket, or -1
	done   func(told bool)
	why    error // what the client is told when both pumps have stopped; nil: it was told
}

// Goodbye implements session.Relay.
func (c *conn) Goodbye(why error, done func(told bool)) bool {
	defer c.cancelNow(why)
	return c.beginGoodbye(causeAborted, why, done)
}

// beginGoodbye ends the relay with a goodbye, and later calls done. If it returns false, it has done nothing.
func (c *conn) beginGoodbye(end *cause, why error, done func(told bool)) bool {
	c.mu.Lock()
	f, pumps := c.flow, c.pumps
	c.mu.Unlock()
	if f != nil {
		return f.loop.call(f, func() { f.leave(end, why, done) })
	}
	return pumps != nil && pumps.stop(end, why, done)
}

// stalledWrite is how long a stopped pump may still write. The answer to a cancel is read only after that.
const stalledWrite = 200 * time.Millisecond

// stop stops the pumps, if the payload is followed. The last pump then tells the client.
func (r *relay) stop(end *cause, why error, done func(told bool)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.talk == nil || r.pumps == nil || r.cause != nil || r.afterGoodbye != nil {
		return false
	}
	r.afterGoodbye = &afterGoodbye{client: -1, done: done, why: why}
	r.setCause(end)
	for _, tcp := range []*net.TCPConn{r.client, r.upstream} {
		_ = tcp.SetReadDeadline(time.Unix(1, 0)) // fails on a closed socket only
		if end == causeAborted || end == causeDrain {
			_ = tcp.SetWriteDeadline(time.Now().Add(stalledWrite))
		}
	}
	return true
}

// limitWrites frees a stopped pump that writes to a peer that does not read.
func (r *relay) limitWrites() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cause != nil { // an abort has done so
		return
	}

	for _, tcp := range []*net.TCPConn{r.client, r.upstream} {
		_ = tcp.SetWriteDeadline(time.Now().Add(goodbyeTimeout)) // fails on a closed socket only
	}
}

func (r *relay) stopped() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.flow == nil && r.afterGoodbye != nil // a flow sets it without the lock
}

// tellStopped tells the client why its connection ends, after both pumps have stopped.
func (r *relay) tellStopped(why error, text []byte) (told bool) {
	if raw, err := r.client.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { noteInterruption(r.record, int(fd)) }) // an error means closed
	}
	if !r.clientEnded.Load() && text != nil {
		r.setDeadline(time.Now().Add(goodbyeTimeout))
		told = r.sendLast(func() error {
			if err := writeBytes(r.clientLeg, text); err != nil {
				return err
			}
			if !r.tunnel || isRefusedCommand(why) { // as in lastMessage
				return r.clientLeg.closeWrite()
			}

			outer := outermost(r.clientLeg)
			if a, ok := outer.(alerter); ok {
				return a.alert(alertFor(session.ReasonOf(why), why))
			}
			return outer.truncate() // crypto/tls sends no alert of ours. After close_notify, nobody would ask for the reason.
		})
	}
	if told { // the upstream gets a reset in any case: what the client has sent may be incomplete
		r.deliverUnlessAborted(r.client)
	}
	return told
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
	permit := c.record.PermitGoodbye
	noteInterruption(c.record, fd)
	if !allSent(fd) || permit != nil && permit(fd) != nil {
		return false
	}
	discardInput(fd)
	return send() == nil && c.client.CloseWrite() == nil && waitAcknowledged(fd)
}

// leave ends the flow with a goodbye. If that is not possible, it resets the client.
func (f *flow) leave(end *cause, why error, done func(told bool)) {
	if f.closed {
		done(false)
		return
	}
	f.setCause(end)
	f.shutWithGoodbye(why, done)
}

func (f *flow) shutWithGoodbye(why error, done func(told bool)) {
	f.afterGoodbye = &afterGoodbye{client: -1, done: done}
	noteInterruption(f.record, f.ends[clientEnd].fd)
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

// noteInterruption records that a goodbye ends a connection, unless the client's socket is reset or destroyed already.
func noteInterruption(c *session.Connection, client int) {
	if _, err := unix.Getpeername(client); err == nil {
		c.SetInterrupted()
	}
}

// allSent reports whether the kernel has sent all data of a socket. The gate drops the rest, so the client's stream has a gap.
func allSent(fd int) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.Notsent_bytes == 0
}

// lastMessage returns what to send to the client, or nil.
func (f *flow) lastMessage(r Refused) []byte {
	text := f.talk.goodbye(r)
	tls := f.ends[clientEnd].tls
	switch {
	case tls == nil:
		return text
	case text != nil && (!f.tunnel || isRefusedCommand(r.Err)):
		return append(tls.record(typeApplication, text...), tls.closing()...)
	}
	var message []byte
	if text != nil {
		message = tls.record(typeApplication, text...)
	}
	tls.due = alertFor(r.Reason, r.Err) // "curfew connect" passes the text on, and learns from the alert that the session has ended
	return append(message, tls.pendingAlert()...)
}

// isRefusedCommand reports whether a client has sent what its account does not permit. The client then reads the same
// as during the start-up: the message, and the end of the stream.
func isRefusedCommand(err error) bool { return errors.As(err, new(*wire.AccountError)) }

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
