// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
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
func (r *CancelRequest) Send(ctx context.Context, dial func(context.Context) (wire.Conn, error), withTLS bool) error {
	server, err := dial(ctx)
	if err != nil {
		return err
	}
	defer server.Close()
	if withTLS {
		if _, err := requireTLS(server); err != nil {
			return err
		}
	}
	key := []byte(r.Key)
	err = send(server, &pgproto3.CancelRequest{ProcessID: binary.BigEndian.Uint32(key), SecretKey: key[4:]})
	if err != nil {
		return err
	}
	reply, err := server.Peek(1)
	switch {
	case err == nil:
		return fmt.Errorf("the upstream refuses the CancelRequest: %.200q", reply)
	case err == io.EOF, withTLS && (errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)):
		return nil // the server never answers
	}
	return err
}

const (
	// maxCancelRounds is how often a request is sent. The server ignores one that comes between two statements.
	maxCancelRounds = 3
	// reactionTimeout is how long the server may take to report a cancelled statement, in each round.
	reactionTimeout = 300 * time.Millisecond
)

// Running implements wire.Tracker.
func (t *tracker) Running() (int, wire.Cancel) {
	n := t.executes
	if t.barrier == 'Q' || t.barrier == 'F' || t.barrier == 'S' && n == 0 { // a Sync commits, and runs triggers
		n++
	}
	switch {
	case t.lost:
		return max(n, 1), wire.Unsure(t.cancel(n))
	case n == 0, t.copy == copyBoth:
		return 0, nil
	}
	return n, t.cancel(n)
}

// cancel returns the function that stops the n statements of the connection.
func (t *tracker) cancel(n int) wire.Cancel {
	if len(t.key) < minKey {
		return wire.CannotCancel(errors.New("the upstream has sent no cancel key"))
	}
	request := &CancelRequest{Key: string(t.key)}
	owesAnswer := t.barrier != 0 && t.copy == noCopy && t.clientLeft == 0
	return func(ctx context.Context, s wire.Server) (int, error) {
		silent := true
		for round := 0; round < maxCancelRounds && (silent || round < n); round++ {
			if err := request.Send(ctx, s.Dial, t.serverTLS); err != nil {
				return 0, err
			}
			silent = owesAnswer && s.Silent(reactionTimeout)
		}
		switch {
		case silent:
			return 0, fmt.Errorf("%w: no reaction to the cancel request was seen; the statement may wait in a connection pooler",
				wire.ErrUnconfirmed)
		case !s.Disconnect():
			return 0, fmt.Errorf("%w: the connection ended before the cancel request; a connection pooler then ignores it",
				wire.ErrUnconfirmed)
		}
		return 1, nil // in a batch, the statements before it have finished, and the server skips the others
	}
}
