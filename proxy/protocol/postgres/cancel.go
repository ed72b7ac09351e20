// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// CancelRequest is a client's request to stop the statement of another connection. It has no identity but its key.
// libpq before version 17 and JDBC send it without TLS, also if the other connection has TLS.
type CancelRequest struct {
	Key string // the body of BackendKeyData
}

func (*CancelRequest) Error() string { return "a CancelRequest" }

// readCancelRequest returns a *CancelRequest, or the error of the stream.
func readCancelRequest(client wire.Stream, size int) error {
	b, err := take(client, size)
	if err != nil {
		return err
	}
	return &CancelRequest{Key: string(b[requestSize:])}
}

// Send sends the request on a new connection, and waits until the server has handled it.
func (r *CancelRequest) Send(ctx context.Context, dial func(context.Context) (wire.Conn, error),
	policy wire.TLSPolicy) error {
	server, err := dial(ctx)
	if err != nil {
		return err
	}

	var state *tls.ConnectionState
	if policy.Prefer {
		server, state, err = preferTLS(server, func() (wire.Conn, error) { return dial(ctx) })
		if err != nil {
			return err
		}
	}
	defer server.Close()
	if policy.Checked != nil {
		if state, err = requireTLS(server); err != nil {
			return err
		}
	}
	withTLS := state != nil

	key := []byte(r.Key)
	err = send(server, &pgproto3.CancelRequest{ProcessID: binary.BigEndian.Uint32(key), SecretKey: key[4:]})
	if err != nil {
		return err
	}
	reply, err := server.Peek(1)
	switch {
	case err == nil:
		return fmt.Errorf("the upstream refused the CancelRequest: %.200q", reply)
	case err == io.EOF, withTLS && (errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)):
		return nil // the server never answers
	}
	return err
}

const (
	// maxCancelRounds is how often a request is sent. The server ignores one that comes between two statements.
	maxCancelRounds = 3
	// reactionTimeout is how long the server may take to report a cancelled statement, in each round.
	reactionTimeout = 250 * time.Millisecond
	// loginPatience is how long a cancel request waits for the attempt to end the backend.
	loginPatience = 300 * time.Millisecond
	// maxPID is Linux's limit. PgBouncer makes up process IDs, of which nearly all are greater.
	maxPID = 1 << 22
)

var (
	errNoKey    = errors.New("the upstream sent no cancel key")
	errNotShown = errors.New("the server received a cancel request but didn't show that the statement stopped")
)

func (t *tracker) statements() int {
	n := t.executes
	if t.barrier == 'Q' || t.barrier == 'F' || t.barrier == 'S' && n == 0 { // a Sync commits, and runs triggers
		n++
	}
	return n
}

// Running implements wire.Tracker.
func (t *tracker) Running() (int, wire.Cancel) {
	n := t.statements()
	switch {
	case t.lost:
		return max(n, 1), t.cancellation(n).stop
	case n == 0, t.copy == copyBoth:
		return 0, nil
	}
	return n, t.cancellation(n).stop
}

// Backend implements wire.Traceable.
func (t *tracker) Backend() (b wire.Backend, known bool) {
	if t.account != nil {
		b = *t.account
	}
	b.TLS = t.serverTLS
	if len(t.key) >= minKey {
		b.Key = t.key
		b.ID = binary.BigEndian.Uint32(t.key)
		b.Pooled = b.Pooled || b.ID > maxPID
	}
	return b, t.barrier != loggingIn
}

// EndsWithStream implements wire.Traceable. Only the server's own error before the close is evidence.
func (t *tracker) EndsWithStream() bool {
	fromPooler := bytes.Contains(t.failure, []byte("\x00C08P01")) // PgBouncer's own errors have this code
	return t.exited || (len(t.failure) > 0 && !fromPooler)
}

// Awaitable implements wire.Traceable. Code that catches cancels can send a notice at any time.
func (t *tracker) Awaitable(cancelFailed bool) bool {
	sendsNotices := t.header[0] == 'N' && t.notices > 1 // a server that crashes sends one
	inDoubt := t.stubborn.Load() || (cancelFailed && sendsNotices)
	return !t.lost && !inDoubt
}

func hasLogin(b wire.Backend) bool { return b.Login || b.User != "" }

// withoutLogin completes the error after a delivered cancel request. PgBouncer ignores one for a closed connection.
func withoutLogin(b wire.Backend, err error) error {
	if b.Pooled {
		return fmt.Errorf("%w, and behind a pooler, confirming that requires a login: add cancel_as to the service", err)
	}
	return fmt.Errorf("%w, and %w", err, wire.ErrNoLogin)
}

// afterRefusal is withoutLogin for a database that does not let cancel_as in. Other errors stay as they are.
func afterRefusal(b wire.Backend, err error) error {
	if _, refused := errors.AsType[loginRefusal](err); refused && !b.Login {
		return withoutLogin(b, err)
	}
	return err
}

// cancellation has the state of a connection at its end.
type cancellation struct {
	backend    wire.Backend
	logins     *Logins
	stubborn   *atomic.Bool // of the tracker
	lost       bool
	incomplete bool // the only statement waits for more from the client, so it cannot commit
	lastSent   bool // no statement was complete before the client's last bytes
	owesAnswer bool // without a Sync or a Flush, the server can keep the answer to itself
}

func (t *tracker) cancellation(n int) *cancellation {
	c := &cancellation{logins: t.logins, stubborn: &t.stubborn,
		lost: t.lost, lastSent: !t.trailing, owesAnswer: t.barrier != 0 || t.flushed}
	c.backend, _ = t.Backend()
	c.incomplete = t.copy == copyIn || n == 1 && t.clientLeft > 0 && t.inStatement
	return c
}

// stop implements wire.Cancel. It counts one statement: in a batch, those before it have finished, and the server skips
// the others.
func (c *cancellation) stop(ctx context.Context, s wire.Server) (int, error) {
	switch b := c.backend; {
	case b.Pooled && !c.lost && c.incomplete:
		// After a cancel, PgBouncer would give the backend to its next client with half a message in it. The reset
		// makes it close that backend.
		return 1, nil
	case !hasLogin(b):
		err := c.request(ctx, s, maxCancelRounds)
		if err == errNotShown || err == wire.ErrLost {
			err = withoutLogin(b, err)
		}
		return 1, err
	case !b.Pooled:
		return c.endOrRequest(ctx, s)
	case c.request(ctx, s, 1) == nil:
		return 1, nil
	}

	s.AwaitTurn(ctx)
	s.Disconnect() // the pooler then gives the backend to nobody else
	return c.logins.endBackend(ctx, s, c.backend)
}

// endOrRequest ends the backend, because a statement can catch a cancel, and commit. If that fails or is slow, as at a
// full server, it sends a cancel request, too.
func (c *cancellation) endOrRequest(ctx context.Context, s wire.Server) (int, error) {
	var stopped int
	var err error
	done := make(chan struct{})
	patience := time.NewTimer(loginPatience)
	go func() {
		defer close(done)
		stopped, err = c.logins.endBackend(ctx, readyLogin{s, patience}, c.backend)
	}()

	select {
	case <-done:
		if err == nil {
			s.Ended(wire.AnswerTimeout)
			return stopped, nil
		}
	case <-patience.C:
	}

	requested := c.request(ctx, s, maxCancelRounds)
	if requested == nil {
		return 1, nil
	}

	<-done
	if requested == errNotShown {
		err = afterRefusal(c.backend, err)
	}
	return stopped, err
}

// readyLogin stops the timer for the cancel request when the login is ready, and only has to wait for its turn.
type readyLogin struct {
	wire.Server
	patience *time.Timer
}

func (s readyLogin) AwaitTurn(ctx context.Context) {
	s.patience.Stop()
	s.Server.AwaitTurn(ctx)
}

// request sends cancel requests until the server shows the end of the statements.
func (c *cancellation) request(ctx context.Context, s wire.Server, rounds int) error {
	s.AwaitTurn(ctx)
	for round := range rounds {
		began := time.Now()
		if err := sendCancel(ctx, s, c.backend); err != nil {
			c.stubborn.Store(round > 0) // it has ignored all the requests that it will get
			return err
		}
		if c.lost {
			return wire.ErrLost
		}
		if c.incomplete || c.lastSent && s.Unsent() {
			return nil
		}

		if !c.owesAnswer && !c.backend.Pooled {
			s.CloseWrite() // a backend that has finished then exits
		}

		// The request has taken two round trips or more. A far server needs as long to repeat an answer that was lost.
		if s.Ended(max(reactionTimeout, time.Since(began))) {
			return nil
		}
	}

	// Not after the first round: a busy server can miss that one, and a reset would hide its answer.
	c.stubborn.Store(true)
	return errNotShown
}

// policyFor returns the server's policy. The server may insist on TLS if the backend's own connection had it.
func policyFor(s wire.Server, hadTLS bool) wire.TLSPolicy {
	policy := s.TLS()
	policy.Prefer = policy.Checked == nil && (policy.Prefer || hadTLS)
	return policy
}

func sendCancel(ctx context.Context, s wire.Server, b wire.Backend) error {
	if len(b.Key) < minKey {
		return errNoKey
	}

	dial := func(ctx context.Context) (wire.Conn, error) {
		server, err := s.Dial(ctx)
		if err == nil {
			s.NoteSending()
		}
		return server, err
	}
	return (&CancelRequest{Key: string(b.Key)}).Send(ctx, dial, policyFor(s, b.TLS))
}

// Stop tries to stop the statement of a connection that has gone. Only a login can show its end. A cancel request can
// hit nobody else, because it has the backend's secret.
func (p *Logins) Stop(ctx context.Context, s wire.Server, b wire.Backend) (cancelled int, err error) {
	if !hasLogin(b) {
		if err := sendCancel(ctx, s, b); err != nil {
			return 0, err
		}
		return 0, withoutLogin(b, errNotShown)
	}

	if cancelled, err = p.endBackend(ctx, s, b); err != nil && !b.Pooled {
		if sendCancel(ctx, s, b) == nil { // it may make room for the next login
			err = afterRefusal(b, err)
		}
	}
	return cancelled, err
}
