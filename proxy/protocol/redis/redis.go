// SPDX-License-Identifier: Apache-2.0

// Package redis implements RESP 2 and 3, the protocol of Redis, Valkey, and others: startup, request state, the
// disconnect message, and cancellation. It works on bytes and is unaware of sessions.
//
// Canceling closes the connection. A command is then known to be finished once the server responds to another client.
// Closing is enough on its own unless a script was running.
//
// The tracker loses track of a client that sends SUBSCRIBE inside MULTI or with replies off, or whose first reply after
// CLIENT REPLY OFF or SKIP is an error. The idle rules for plain TCP then apply.
package redis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Handler implements wire.Handler.
type Handler struct{}

// BeforeTLS implements wire.Handler. Clients begin with TLS.
func (Handler) BeforeTLS(wire.Stream) error { return nil }

// Start implements wire.Handler.
func (Handler) Start(s *wire.Setup) (wire.Tracker, error) {
	if len(s.Accounts) > 0 {
		return startAs(s)
	}
	server, err := s.Dial()
	if err != nil {
		return nil, err
	}
	if s.ServerTLS {
		_ = server.SetDeadline(time.Now().Add(s.Timeout)) // fails on a closed socket only
		if _, err := server.StartTLS(); err != nil {
			return nil, err
		}
	}
	return &tracker{serverTLS: s.ServerTLS}, s.Admit(server)
}

// Refuse implements wire.Handler.
func (Handler) Refuse(client wire.Conn, n wire.Notice) error {
	_, err := client.Write(errorReply(n))
	return err
}

// Close implements wire.Handler.
func (Handler) Close() {}

// errorReply returns a reply that clients show as the answer to their next command.
func errorReply(n wire.Notice) []byte { return []byte("-ERR " + n.String() + "\r\n") }

// Running implements wire.Tracker.
//
// Redis has no request that cancels a command. It drops a blocked command, and all behind it, when the client
// disconnects. It runs other commands one at a time, so they are over when it answers another client. Only a script
// lets it answer meanwhile.
func (t *tracker) Running() (int, wire.Cancel) {
	last := max(t.sent, t.lastWork)
	switch {
	case t.opaque:
		return 1, wire.AskToClose(errors.New("this connection's commands can't be parsed"))
	case t.lost:
		return 1, wire.CannotCancel(wire.ErrLost)
	case t.lastScript > t.answered:
		return last - t.answered, wire.CannotCancel(errors.New("a Redis script can't be canceled"))
	case t.lastWork <= t.answered:
		return 0, nil
	}
	blocked := 0
	if t.lastBlocking > t.answered {
		blocked = last - t.lastBlocking + 1
	}
	return last - t.answered, func(ctx context.Context, s wire.Server) (int, error) {
		s.Disconnect()
		return blocked, ping(ctx, s, t.serverTLS)
	}
}

// Backend implements wire.Traceable.
func (t *tracker) Backend() (wire.Backend, bool) { return wire.Backend{TLS: t.serverTLS}, true }

// EndsWithStream implements wire.Traceable. Only a script can outlast a balancer's timeout and still change data.
func (t *tracker) EndsWithStream() bool { return t.opaque || t.lastScript <= t.answered }

// Awaitable implements wire.Traceable. Stop needs no login, so the connection is not needed.
func (t *tracker) Awaitable(bool) bool { return false }

// Stop waits for the end of the commands of a connection that has gone. The server runs one command at a time, so its
// answer to another client shows that.
func Stop(ctx context.Context, s wire.Server, b wire.Backend) (cancelled int, err error) {
	return 0, ping(ctx, s, b.TLS)
}

// ping waits until the server answers a new client. A request for a password is an answer, too.
func ping(ctx context.Context, s wire.Server, withTLS bool) error {
	server, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer server.Close()
	if withTLS {
		if _, err := server.StartTLS(); err != nil {
			return err
		}
	}
	if _, err := server.Write([]byte("*1\r\n$4\r\nPING\r\n")); err != nil {
		return err
	}
	reply, err := server.Peek(len("-BUSY"))
	if bytes.HasPrefix(reply, []byte("-BUSY")) {
		return fmt.Errorf("%w: it responded with %.200q", wire.ErrStillListed, reply)
	}
	return err
}
