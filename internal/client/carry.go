// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/service/sshpenalty"
)

// explainTimeout limits the request that asks the agent why a connection broke.
const explainTimeout = 5 * time.Second

// Limits on waiting for a local program after its connection broke.
const (
	deliverTimeout = 5 * time.Second        // until it has read the last bytes, if they cannot wait
	writePause     = 250 * time.Millisecond // of silence, after which it has written its request
)

// closeWriter is a stream that can be closed in one direction. *net.TCPConn, *net.UnixConn and
// *tls.Conn are.
type closeWriter interface {
	io.ReadWriter
	CloseWrite() error
}

// errCut means that a TCP stream has ended without the close_notify of TLS.
var errCut = errors.New("the other side closed it without close_notify")

// requireCloseNotify returns errCut instead of io.EOF, so that only close_notify ends a TLS stream without an error. crypto/tls also
// accepts a FIN, but anybody on the network can send one. After a write has met a reset, reads return io.EOF, too.
type requireCloseNotify struct{ net.Conn }

func (c requireCloseNotify) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.EOF) {
		err = errCut
	}
	return n, err
}

// NetConn is for package tcpstate.
func (c requireCloseNotify) NetConn() net.Conn { return c.Conn }

// patientConn is the socket of a tunnel. crypto/tls would give a slow service, or a pause of the network, only five
// seconds to make room for close_notify.
type patientConn struct {
	requireCloseNotify
	records *recordConn // below requireCloseNotify
	began   time.Time

	// These are set when the handshake is done.
	dialled   Address
	handshake time.Duration // about one round trip
}

func newPatientConn(socket net.Conn) net.Conn {
	records := newRecordConn(wrapRaw(socket))
	return &patientConn{requireCloseNotify: requireCloseNotify{records}, records: records, began: time.Now()}
}

func (patientConn) SetWriteDeadline(time.Time) error { return nil }

// brokenError is a failure of the connection to the agent for which no reason is known.
type brokenError struct {
	cause   error
	backlog bool // more than a goodbye was on its way to the service
}

func (e *brokenError) Error() string { return "the connection broke: " + e.cause.Error() }
func (e *brokenError) Unwrap() error { return e.cause }

// copied has the errors of one direction. Both are nil after a complete stream.
type copied struct{ local, remote error }

// broken reports whether the agent's side has failed. A passed deadline only means that the context is done.
func (c copied) broken() bool { return c.remote != nil && !errors.Is(c.remote, os.ErrDeadlineExceeded) }

// carry copies in both directions until both sides have closed, or one fails. It closes conn. If the user's stream was
// cut short, it resets conn, so that the service does not take the stream for complete. The caller must close local,
// which also stops reads from it. An error of the agent's side has the reason if the session has ended. One of the
// local side is a *localError.
//
// If the agent is slow to give the reason, carry first calls endEarly with the result so far. That must show the end to
// the user's program.
func (t *Tunnel) carry(ctx context.Context, conn *tls.Conn, local closeWriter, endEarly func(error)) error {
	defer conn.NetConn().Close() // conn.Close would send close_notify
	// Where awaitDelivery cannot wait, a reset would drop data. There, a cut stream only lacks its close_notify.
	resetOnClose(conn, tcpstate.Known)
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // fails on a closed connection only
	defer stop()
	var pausedTooLong atomic.Bool
	defer t.watchPause(conn, &pausedTooLong)()
	watched := lostTunnels.add(t.agent, conn)
	defer lostTunnels.remove(watched)
	defer t.input.add(t, conn)()

	sent, received := make(chan copied, 1), make(chan copied, 1)
	var closed atomic.Bool // one side has ended its stream in order
	var sentAll atomic.Bool
	go func() {
		read, write := pump(batched{conn}, local, &closed)
		if read == nil && write == nil {
			resetOnClose(conn, false)
			sentAll.Store(true)
		}
		sent <- copied{local: read, remote: write}
	}()
	go func() {
		read, write := pump(local, withRecords(t.fromService(conn), conn), &closed)
		received <- copied{local: write, remote: read}
	}()
	r := awaitPumps(ctx, sent, received, local)
	if !r.broken() && (r.local != nil || unacknowledged(conn) > closeNotifyBytes) {
		awaitDelivery(ctx, conn)
		if s := tcpstate.Of(conn); r.local == nil && s.Closed && s.Unacknowledged >= backlogBytes {
			r.remote = errUploadRefused
		}
	}
	switch { // both have closed the socket
	case watched.lost.Load():
		r.remote = errNetworkChanged
	case pausedTooLong.Load():
		r.remote = errPause
	}
	if resets := tcpstate.Known && !r.broken() && !sentAll.Load(); resets && mayLoseReset(watched, local) {
		lostTunnels.reportLater(watched)
	}
	switch {
	case errors.Is(r.remote, sshpenalty.ErrTurnedAway):
		return t.turnedAway()
	case r.broken():
		broken := &brokenError{r.remote, hasBacklog(conn, local, r.remote)}
		return t.explainBreak(ctx, watched, broken, closed.Load(), endEarly)
	case ctx.Err() != nil:
		return ctx.Err()
	case r.local != nil:
		return &localError{r.local}
	}
	return nil
}

// mayLoseReset reports whether the agent should be told of a tunnel's reset. Nobody repeats a reset that the network
// loses.
func mayLoseReset(t *watchedTunnel, local closeWriter) bool {
	if t.isSuspect(ownAddresses()) {
		return true
	}

	program, followed := local.(*localConn)
	return followed && mayHideOutage(tcpstate.Of(t.conn), program.snapshot().unanswered)
}

// mayHideOutage reports whether a tunnel that has missed no packet is worth a report. That is so if nothing shows that
// it still works. But an upload can be on its way to a slow service, and a needless report would cut it short.
func mayHideOutage(s tcpstate.State, unanswered int64) bool {
	const quietAfter = time.Second

	isQuiet := min(s.SinceAck, s.SinceData) > quietAfter
	return (isQuiet || s.Closed) && unanswered < backlogBytes // a new NAT can have closed it
}

var (
	errUploadRefused = errors.New("the service closed it before the upload finished")
	errPause         = errors.New("the agent was unreachable for longer than the service's pause_timeout")
)

// localError is a failure on the side of the user's program.
type localError struct{ error }

func (e *localError) Unwrap() error { return e.error }

// awaitPumps returns when both directions have ended or ctx is done, or with the first failure. The side that has
// failed may have sent something before. That still goes on.
func awaitPumps(ctx context.Context, sent, received <-chan copied, local io.Reader) (r copied) {
	for done := 0; done < 2 && r == (copied{}); done++ {
		select {
		case <-ctx.Done(): // both directions can wait for the local side
			return r
		case r = <-received:
			if r.local != nil && done == 0 {
				awaitPump(ctx, sent, time.After(failedPatience)) // standard input need not end with the output
			}
		case r = <-sent:
			if r.broken() && done == 0 {
				if rest := receiveRest(ctx, received, local); rest.broken() && !errors.Is(rest.remote, errCut) {
					r = rest // a TLS alert says more than a failed write
				}
			}
		}
	}
	return r
}

func awaitPump(ctx context.Context, result <-chan copied, giveUp <-chan time.Time) (r copied) {
	select {
	case r = <-result:
	case <-giveUp:
	case <-ctx.Done():
	}
	return r
}

// explainBreak returns the error for a broken connection. HalfClosed says that one side had ended its stream in order.
func (t *Tunnel) explainBreak(ctx context.Context, watched *watchedTunnel, cause *brokenError, halfClosed bool,
	endEarly func(error)) error {
	// Databases do not wait for the other side.
	isUsualEnd := halfClosed && programsFor(t.settings.Protocol).framed && !cause.backlog && !isOutOfReach(cause)

	// A proxy that hangs sends no alert: its kernel resets the connection.
	if alertIn(cause) != "" || isOutOfReach(cause) {
		return t.askAboutBreak(ctx, watched, cause, isUsualEnd)
	}

	waiting, cancel := stall.WithTimeout(context.WithoutCancel(ctx), reasonPatience(watched.conn))
	defer cancel()
	explained := make(chan error, 1)
	go func() { explained <- t.askAboutBreak(waiting, watched, cause, isUsualEnd) }()

	select {
	case err := <-explained:
		return err
	case <-waiting.Done():
	}

	if isUsualEnd {
		endEarly(nil)
	} else {
		endEarly(cause)
	}
	return <-explained // an agent that is only busy still decides the message and the exit code
}

// reasonPatience returns how long an agent may be silent before a program sees the end without the reason. On a long
// line, it allows for a lost packet.
func reasonPatience(conn *tls.Conn) time.Duration {
	patience := 750 * time.Millisecond
	if socket, ok := conn.NetConn().(*patientConn); ok {
		patience += 4 * socket.handshake
	}
	return patience
}

// askAboutBreak makes the requests of explainBreak. It reports their progress to ctx, but goes on when that is done.
func (t *Tunnel) askAboutBreak(ctx context.Context, watched *watchedTunnel, cause *brokenError, isUsualEnd bool) error {
	ctx, cancel := stall.WithHTTPTimeout(context.WithoutCancel(ctx), explainTimeout)
	defer cancel()

	suspect := watched
	if isUsualEnd && alertIn(cause) == "" || watched.lost.Load() {
		suspect = nil
	}

	err := t.explain(ctx, cause, suspect)
	if !watched.lost.Load() && agentMayNotKnow(cause, err) {
		lostTunnels.report(ctx, watched)
	}

	switch {
	case err != cause:
		return err
	case watched.lost.Load():
		return &api.Error{Code: api.CodeUnavailable, Cause: cause, Hint: "connect again",
			Message: "the connection was lost because " + errNetworkChanged.Error()}
	case isUsualEnd:
		return nil
	}
	return err
}

// agentMayNotKnow reports whether the agent may still have its side of a broken connection. A reset can also come from
// a NAT or from this system, after a change of network.
func agentMayNotKnow(cause *brokenError, explained error) bool {
	if e, ok := errors.AsType[*api.Error](explained); ok {
		return e.Code == api.CodeUnreachable
	}

	return alertIn(cause) == "" // only the agent sends alerts
}

// watchPause lets a connection outlive a pause of the network for as long as the agent does, until stop is called.
// After a longer pause, it sets tooLong and closes the connection.
func (t *Tunnel) watchPause(conn net.Conn, tooLong *atomic.Bool) (stop func()) {
	tcp := tcpstate.Socket(conn)
	if tcp == nil {
		return func() {}
	}
	_ = tcpstate.KeepAlive(tcp) // older systems lack some of the options, and keep their defaults
	look := func() []tcpstate.State { return []tcpstate.State{tcpstate.Of(tcp)} }
	return tcpstate.WatchPause(t.settings.PauseTimeout.Duration(), look, func() {
		tooLong.Store(true)
		_ = tcp.Close()
	})
}

// hasBacklog reports whether the agent has not taken an upload, or the service has not answered it. A few last bytes
// do not count, because a server may close without reading a QUIT. But if the network has failed, they can be anything.
func hasBacklog(conn *tls.Conn, local closeWriter, cause error) bool {
	harmless := int64(goodbyeBytes)
	if isOutOfReach(cause) {
		harmless = 0
	}

	program, followed := local.(*localConn)
	return unacknowledged(conn) >= backlogBytes || followed && program.snapshot().unanswered > harmless
}

// isOutOfReach reports whether a connection has ended without a word or a reset from the agent.
func isOutOfReach(cause error) bool {
	errno, _ := errors.AsType[syscall.Errno](cause)
	return errors.Is(cause, errNetworkChanged) || errors.Is(cause, errPause) || slices.Contains(networkFailures, errno)
}

// networkFailures are the errors of a socket whose packets do not arrive.
var networkFailures = []syscall.Errno{
	syscall.ETIMEDOUT, syscall.EHOSTUNREACH, syscall.ENETUNREACH, syscall.ENETDOWN, syscall.EADDRNOTAVAIL,
	10060, 10065, 10051, 10050, 10049, // the same on Windows, where package syscall has made-up values
}

// receiveRest waits until the program has got what the agent sent before a write failed. That is often the reason.
// It gives up only on a program that goes on writing, which would fail on a direct connection, too.
func receiveRest(ctx context.Context, received <-chan copied, local io.Reader) copied {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // the program may read only after its write is done
		if _, err := io.CopyN(io.Discard, local, 1); err != nil {
			return
		}
		time.AfterFunc(deliverTimeout, cancel)
		for err := error(nil); err == nil && ctx.Err() == nil; {
			_, err = io.CopyN(io.Discard, local, backlogBytes)
		}
	}()
	return awaitPump(ctx, received, nil)
}
