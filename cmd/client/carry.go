// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// explainTimeout limits the request that asks the agent why a connection broke.
const explainTimeout = 5 * time.Second

// Limits on waiting for a local program after its connection broke.
const (
	deliverTimeout = 5 * time.Second        // until it has read the last bytes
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

// carry copies in both directions until both sides have closed, or one fails. It closes conn. If the user's stream was cut short, it
// sends no close_notify, so that the service does not take the stream for complete. The caller must close local, which also stops
// reads from it. Carry returns errors of the agent's side, with the reason if the session has ended, but none of the local side.
func (t *Tunnel) carry(ctx context.Context, conn *tls.Conn, local closeWriter) error {
	// conn.Close would send close_notify. Each direction that ended well has sent it already.
	defer conn.NetConn().Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // fails on a closed connection only
	defer stop()
	sent, received := make(chan copied, 1), make(chan copied, 1)
	var closed atomic.Bool // one side has ended its stream in order
	go func() {
		read, write := pump(conn, local, &closed)
		sent <- copied{local: read, remote: write}
	}()
	go func() {
		read, write := pump(local, conn, &closed)
		received <- copied{local: write, remote: read}
	}()
	for done := range 2 {
		var r copied
		select {
		case <-ctx.Done(): // both directions can wait for the local side
		case r = <-received:
		case r = <-sent:
			if r.broken() && done == 0 {
				if rest := receiveRest(received, local); rest.broken() && !errors.Is(rest.remote, errCut) {
					r = rest // a TLS alert says more than a failed write
				}
			}
		}
		switch {
		case r.broken():
			backlog := hasBacklog(conn, local)
			harmless := closed.Load() && programsFor(t.protocol).framed && !backlog
			explainCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), explainTimeout)
			defer cancel()
			var cause error = &brokenError{r.remote, backlog}
			if err := t.explain(explainCtx, cause); err != cause || !harmless {
				return err
			}
			return nil // one side has ended in order, and databases do not wait for the other
		case ctx.Err() != nil:
			return ctx.Err()
		case r.local != nil:
			return nil
		}
	}
	return nil
}

// hasBacklog reports whether the agent has not taken an upload, or the service has not answered it.
func hasBacklog(conn *tls.Conn, local closeWriter) bool {
	program, followed := local.(*localConn)
	return unacknowledged(conn) >= backlogBytes || followed && program.snapshot().unanswered > goodbyeBytes
}

// receiveRest waits until the program has got what the agent sent before a write failed. That is often the reason.
func receiveRest(received <-chan copied, local io.Reader) copied {
	var over atomic.Bool
	defer over.Store(true)
	go func() { // the program may read only after its write is done
		for buf := make([]byte, 32<<10); !over.Load(); {
			if _, err := local.Read(buf); err != nil {
				return
			}
		}
	}()
	select {
	case r := <-received:
		return r
	case <-time.After(deliverTimeout):
		return copied{}
	}
}

// closeBroken closes a local connection whose tunnel has failed, without losing the last bytes for the program.
//
// A reset keeps the program from taking the stream for complete. Clients of a framed protocol need none. It would make
// their write fail, and they would never read why the connection has ended. Unread input causes a reset, too.
func closeBroken(local *net.TCPConn, framed bool) {
	until := time.Now().Add(deliverTimeout)
	if !framed {
		for unsent(local) && time.Now().Before(until) {
			time.Sleep(10 * time.Millisecond) // there is no event for this
		}
		resetLocal(local)
		return
	}
	defer local.Close()
	_ = local.CloseWrite() // the program may be gone
	for buf := make([]byte, 32<<10); time.Now().Before(until); {
		_ = local.SetReadDeadline(time.Now().Add(writePause))
		if _, err := local.Read(buf); err != nil {
			return
		}
	}
}

// pump copies from src to dst until src ends. Then it sets closed, and closes dst for writing.
func pump(dst, src closeWriter, closed *atomic.Bool) (readErr, writeErr error) {
	buf := make([]byte, 32<<10)
	for {
		n, err := src.Read(buf)
		if n > 0 {
			if _, err := dst.Write(buf[:n]); err != nil {
				return nil, err
			}
		}
		if errors.Is(err, io.EOF) {
			closed.Store(true) // first, because the other direction can fail as a result
			return nil, dst.CloseWrite()
		}
		if err != nil {
			return err, nil
		}
	}
}
