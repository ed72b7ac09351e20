// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"cmp"
	"crypto/tls"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// This file implements wire.TLSPolicy.Prefer. A server can refuse TLS in three ways: it declines the SSLRequest, the
// handshake fails, or pg_hba.conf admits the user only without TLS. The last two take a new connection.

// preferTLS starts TLS on a new connection, and returns the connection to use. If the handshake fails, it closes server
// and calls redial. The state is nil without TLS. After an error, no connection is open.
func preferTLS(server wire.Conn, redial func() (wire.Conn, error)) (wire.Conn, *tls.ConnectionState, error) {
	state, err := requestTLS(server)
	if err == nil {
		return server, state, nil
	}

	server.Close()
	if !wire.RefusesTLS(err) {
		return nil, nil, err
	}
	server, err = redial()
	return server, nil, err
}

// TryTLS returns nil if a server starts TLS on a new connection.
func TryTLS(server wire.Conn) error {
	_, err := requireTLS(server)
	return err
}

// rulesReject waits for the server's response to a StartupMessage, and reports whether the server's rules reject the
// login before they ask for any proof. Other errors, such as that of a full server, are no reason to give up TLS.
func rulesReject(server wire.Conn) bool {
	b, err := peekMessage(server)
	if err == nil && b[0] == 'v' { // NegotiateProtocolVersion comes first
		b, err = peekMessage(&skipping{server, len(b)})
	}

	var e pgproto3.ErrorResponse
	if err != nil || b[0] != 'E' || e.Decode(b[headerSize:]) != nil {
		return false
	}
	poolerHasNoRule := e.Message == "no authentication method is found"
	return e.Code == refusalCodes[wire.Denied] || poolerRejects(&e) || poolerHasNoRule
}

// skipping peeks behind the first bytes of a stream, and leaves them unread.
type skipping struct {
	wire.Stream
	skip int
}

func (s *skipping) Peek(n int) ([]byte, error) {
	b, err := s.Stream.Peek(s.skip + n)
	if err != nil {
		return nil, err
	}
	return b[s.skip:], nil
}

// startPreferringTLS is Start for wire.Setup.PreferTLS. It admits the connection only after the server's first response,
// which can still lead to another connection.
func (h *Handler) startPreferringTLS(s *wire.Setup) (wire.Tracker, error) {
	server, err := s.Dial()
	if err != nil {
		return nil, err
	}
	l := &login{client: s.Client, server: server, unadmitted: s}

	until := time.Now().Add(startupTimeout)
	_ = s.Client.SetDeadline(until)
	first, err := h.next(s.Client, s.Passthrough)
	if err != nil {
		return nil, l.admitCancel(err)
	}
	asksForTLS := first.kind != startupMessage
	if asksForTLS && s.Passthrough {
		return wire.Opaque{Cancel: cancelPassthrough}, s.Admit(server)
	}

	_ = server.SetDeadline(time.Now().Add(s.Timeout))
	if l.server, l.serverTLS, err = preferTLS(server, s.Dial); err != nil {
		return nil, err
	}
	_ = l.server.SetDeadline(until)

	if asksForTLS {
		l.innerTLS = l.serverTLS != nil
		if first, err = h.answerTLS(s.Client, first, l.innerTLS); err != nil {
			return nil, l.admitCancel(err)
		}
	}
	return h.logIn(s, l, first)
}

// admitCancel returns err. If that is a *CancelRequest, it first admits the client, which may then name a connection at
// another node.
func (l *login) admitCancel(err error) error {
	if _, isCancel := errors.AsType[*CancelRequest](err); isCancel {
		return cmp.Or(l.unadmitted.Admit(l.server), err)
	}
	return err
}

// sendAndAdmit sends the StartupMessage for startPreferringTLS. A client that asked for TLS gets the server's rejection,
// and decides for itself whether to try without.
func (l *login) sendAndAdmit(startup []byte) error {
	s := l.unadmitted
	if err := s.Alive(); err != nil {
		return err
	}
	if err := l.sendStartup(startup); err != nil {
		return err
	}
	if l.serverTLS == nil || l.innerTLS || !rulesReject(l.server) {
		return s.Admit(l.server)
	}

	l.server.Close()
	plain, err := s.Dial()
	if err != nil {
		return err
	}
	l.server = plain
	l.serverTLS = nil

	_ = plain.SetDeadline(time.Now().Add(startupTimeout))
	if err := l.sendStartup(startup); err != nil {
		return err
	}
	if !rulesReject(plain) {
		s.FellBack()
	}
	return s.Admit(plain)
}
