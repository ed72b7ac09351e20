// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// heldUpstream keeps the upstream's socket open during a cancel, also when the relay has ended. It reads
// what the server still sends, none of which goes to the client. It implements wire.Server, and is safe for concurrent use.
type heldUpstream struct {
	formerUpstream
	relay       *relay
	turn        *statements.Turn
	withSession atomic.Bool // the connection ends because its session does
	cancelSent  atomic.Bool // before the statements ended, so it can have stopped them

	// A socket that was reset reports that once, perhaps to the relay, and then reads like one that the server has closed.
	openAtFirst bool

	heard  chan struct{} // closed when nothing more is read
	over   bool          // the server has shown the end of the statements; valid after heard is closed
	closed bool          // see closedByUpstream; valid at the same time

	mu          sync.Mutex
	fd          int      // -1 after Disconnect
	reader      net.Conn // owns fd once listen reads; before that, fd is borrowed from the relay
	closedWrite bool
	postponed   time.Time // when CloseWrite first had to leave the stream open
	echoUntil   time.Time // see hangUp
}

const (
	// maxOverheard is how much of an answer is read although a reset could stop its statement. It is more than
	// the buffers of both ends hold.
	maxOverheard = 64 << 20
	// maxDiscarded is the most that is read. Without a login, only its end shows that an interrupted dump is over.
	maxDiscarded = 4 << 30
	// maxPostponed limits the wait for wire.Interruptible. By default, MongoDB aborts a transaction within 90 seconds.
	maxPostponed = 2 * time.Minute
)

func (r *relay) holdUpstream() *heldUpstream {
	former := formerUpstream{conn: r.conn, key: statements.KeyOf(r.record), running: r.cancellation.running}
	h := &heldUpstream{formerUpstream: former, relay: r, heard: make(chan struct{}), fd: -1}
	h.turn = r.proxy.cfg.Statements.Turns.Join(r.proxy.slotsFor(r.service), r.talk.transactionStart())
	if fd, err := r.borrowUpstream(); err == nil {
		h.fd = fd
	}
	if hold := r.record.HoldUpstream; hold != nil {
		h.use(func(fd int) { _ = hold(fd) }) // if a sweep was faster, nothing is heard
	}
	return h
}

// use calls f with the socket, unless that is disconnected. F must not block.
func (h *heldUpstream) use(f func(fd int)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fd >= 0 {
		f(h.fd)
	}
}

func (h *heldUpstream) isHeld() (held bool) {
	h.use(func(int) { held = true })
	return held
}

// listen reads until the server has shown the end of the statements, or cannot any more. Call it once, when the relay no
// longer uses the upstream's leg, and has made its goodbye.
func (h *heldUpstream) listen() {
	defer close(h.heard)
	talk := h.relay.talk
	from := h.relay.upstreamLeg
	defer func() { h.closed = talk.closedByUpstream() && !h.isEcho() }()

	over, closed := talk.overhear()
	h.over = over
	if over || closed || !h.attach(from) {
		return
	}

	for total := int64(0); !h.over && total < maxDiscarded; {
		// To read on would help a statement to commit that a reset can stop.
		if talk.sendsBeforeCommit() || (total > maxOverheard && !talk.awaitable(true)) || h.relay.isResetDue() {
			return
		}

		c, err := from.read()
		if err != nil {
			if isAlert(err) {
				err = h.skipToEnd(from, err)
			}
			cut := errors.Is(err, io.ErrUnexpectedEOF)
			countsAsClose := h.openAtFirst || talk.isPassthrough() // see socketFailed
			if (cut || err == io.EOF) && countsAsClose {
				talk.serverEnded(cut && !outerLegEnded(from))
			}
			talk.socketFailed(err)
			h.over, _ = talk.overhear()
			return
		}

		total += int64(c.payload())
		_ = talk.filter(upstreamEnd, c) // it only keeps the bytes
		c.free()
		h.over, _ = talk.overhear()
	}
}

func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return errors.Is(err, errAlert) || (ok && op.Op == "remote error") // that is from crypto/tls
}

// skipToEnd waits for the end of the stream below the server's TLS, and returns io.EOF or the error. OpenSSL sends an
// alert for a stream without close_notify, but only the close shows that the server is done.
func (h *heldUpstream) skipToEnd(from leg, alert error) error {
	var below io.Reader = h.reader
	if nested, ok := from.(*nestedLeg); ok {
		below = nested.under
	} else if h.relay.service.connector != "" { // the alert is the connector's
		return alert
	}

	_, err := io.CopyN(io.Discard, below, maxOverheard)
	return err
}

func stateOf(fd int) uint8 {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return unix.BPF_TCP_CLOSE
	}
	return info.State
}

// attach makes a leg read from the held socket.
func (h *heldUpstream) attach(l leg) (ok bool) {
	ctx, stop := context.WithTimeout(context.Background(), session.CancelTimeout)
	defer stop()

	_ = withDescriptor(ctx, func() (err error) { // nothing is heard after an error
		h.use(func(fd int) {
			var sock *socket
			if sock, err = h.openReaderLocked(fd); err == nil {
				setSocket(l, sock)
				ok = true
			}
		})
		return err
	})
	return ok
}

// openReaderLocked trades the relay's descriptor for one in Go's poller, so that a large kill needs no more of them than
// its connections had.
func (h *heldUpstream) openReaderLocked(fd int) (*socket, error) {
	h.openAtFirst = stateOf(fd) != unix.BPF_TCP_CLOSE || h.closedWrite || h.relay.written[upstreamEnd].Load()
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(own), "upstream")
	defer file.Close()

	reader, err := net.FileConn(file)
	if err != nil {
		return nil, err
	}
	sock, err := newSocket(reader.(*net.TCPConn))
	if err == nil {
		err = sock.raw.Control(func(fd uintptr) { h.fd = int(fd) })
	}
	if err != nil {
		reader.Close()
		return nil, err
	}

	h.reader = reader
	h.relay.loan.giveBack()
	return sock, nil
}

func setSocket(l leg, sock *socket) {
	switch l := outermost(l).(type) {
	case *tls13Leg:
		l.sock = sock
	case *plainLeg:
		l.sock = sock
	case *stdLeg:
		l.in.sock = sock
	}
}

// SessionOver implements wire.Server.
func (h *heldUpstream) SessionOver() bool { return h.withSession.Load() }

// AwaitTurn implements wire.Server.
func (h *heldUpstream) AwaitTurn(ctx context.Context) { h.turn.Await(ctx) }

// NoteSending implements wire.Server.
func (h *heldUpstream) NoteSending() {
	if !wait.IsClosed(h.heard) {
		h.cancelSent.Store(true)
	}
}

// PassTurn implements wire.Server.
func (h *heldUpstream) PassTurn() { h.turn.Pass() }

// Ended implements wire.Server.
func (h *heldUpstream) Ended(timeout time.Duration) bool {
	if wait.IsClosed(h.heard) { // select could choose a timeout of zero
		return h.over
	}

	select {
	case <-h.heard:
		return h.over
	case <-time.After(timeout):
		return false
	}
}

// Unsent implements wire.Server.
func (h *heldUpstream) Unsent() (unsent bool) {
	h.use(func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		// After the end of the stream, the unsent bytes can be only that end.
		unsent = err == nil && info.Notsent_bytes > 0 && !h.closedWrite && !h.relay.written[upstreamEnd].Load()
	})
	return unsent || h.relay.talk.dropped.Load()
}

// SpokeLast implements wire.Server.
func (h *heldUpstream) SpokeLast() bool { return h.relay.talk.serverSpokeLast() }

// postponeClose reports whether the stream to the server must stay open for now. If so, closeIfPostponed ends it later.
func (h *heldUpstream) postponeClose() bool {
	if !h.relay.talk.mustStayOpen() {
		return false
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.postponed = cmp.Or(h.postponed, time.Now())
	return time.Since(h.postponed) < maxPostponed
}

// closeIfPostponed repeats a CloseWrite that had to wait.
func (h *heldUpstream) closeIfPostponed() {
	h.mu.Lock()
	isDue := !h.postponed.IsZero() && !h.closedWrite
	h.mu.Unlock()

	if isDue {
		h.CloseWrite()
	}
}

// CloseWrite implements wire.Server.
func (h *heldUpstream) CloseWrite() {
	if h.postponeClose() {
		return
	}

	h.use(func(fd int) {
		if stateOf(fd) != unix.BPF_TCP_CLOSE && unix.Shutdown(fd, unix.SHUT_WR) == nil {
			h.closedWrite = true
		}
	})
}

// hangUp is CloseWrite for a statement that has outlasted its cancel, or the wait for it. A server notices that at its
// next check, if at all. An upstream that closes at once is a balancer, and has not done so by itself. HangUp returns
// false if the stream has ended before, or must stay open.
func (h *heldUpstream) hangUp() (first bool) {
	if h.postponeClose() {
		return false
	}

	h.use(func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		first = err == nil && info.State == unix.BPF_TCP_ESTABLISHED
		if first {
			h.echoUntil = time.Now().Add(echoTime + time.Duration(info.Rtt)*time.Microsecond)
		}
	})

	h.CloseWrite()
	return first
}

func (h *heldUpstream) isEcho() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Now().Before(h.echoUntil)
}

// Disconnect implements wire.Server.
func (h *heldUpstream) Disconnect() {
	h.relay.talk.disconnecting()
	h.use(func(fd int) {
		if h.reader == nil {
			defer h.relay.loan.giveBack()
		} else {
			_ = h.reader.SetReadDeadline(time.Unix(1, 0)) // listen must not take the reset for the server's
			defer h.reader.Close()
		}
		h.relay.resetUpstream(fd)
		h.fd = -1
	})
}
