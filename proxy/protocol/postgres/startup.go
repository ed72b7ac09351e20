// SPDX-License-Identifier: Apache-2.0

// Package postgres implements the PostgreSQL protocol: startup, request state, the disconnect message, and
// cancellation. It works on bytes and is unaware of sessions. Names follow "Frontend/Backend Protocol" in the
// PostgreSQL manual.
//
// A statement is finished when the server has sent its complete response, or when one of these is true:
//
//   - With a login: the server no longer lists the backend, or it restarted. Behind PgBouncer, it lists no statement
//     for that role from the same time. Such a statement could be a colleague's, so it's reported but never canceled.
//   - Without a login: the server sends a fatal error and closes the connection.
//
// The cancel_as login doesn't cover replication or GSS logins. The tracker loses track of a client that sends COPY data
// and then another request without finishing the COPY. PgBouncer 1.18 can exit if a client disappears in the middle of
// a cancel request, which happens if the proxy process crashes.
package postgres

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// ALPN is negotiated by libpq 17 and newer.
const ALPN = "postgresql"

// startupTimeout is the default of the server's authentication_timeout.
const startupTimeout = time.Minute

// Handler implements wire.Handler. Its methods return a *CancelRequest as their error if the client has sent one.
type Handler struct {
	// OnKey is called once with the cancel key of the connection, when the server sends it.
	OnKey func(key string)
	// Indirect is shared by the connections of a service: its last login with a certificate has met a pooler. It may be nil.
	Indirect *atomic.Bool
	// Logins is shared likewise. A connection with an account or cancel_as needs it.
	Logins *Logins

	askedGSS, askedTLS bool // a client may ask for each once
	started            bool // the client has sent its StartupMessage
}

// BeforeTLS implements wire.Handler.
func (h *Handler) BeforeTLS(client wire.Stream) error {
	first, err := h.next(client, false)
	switch {
	case err != nil:
		return err
	case first.kind == startupMessage:
		h.started = true
		return wire.ErrNoTLS
	case first.kind == sslRequest:
		h.askedTLS = true
		return answer(client, 'S')
	}
	return nil // TLS at once: libpq 17, or a tunnel with a client that may still ask for TLS
}

// next waits for the next message of a client that has not started. It declines GSS encryption, unless keepGSS is set.
func (h *Handler) next(client wire.Stream, keepGSS bool) (preamble, error) {
	for {
		p, err := peekPreamble(client)
		switch {
		case err != nil:
			return p, err
		case p.kind == cancelRequest:
			return p, readCancelRequest(client, p.size)
		case p.kind != startupMessage && h.askedTLS, p.kind == gssRequest && h.askedGSS:
			return p, errProtocol
		case p.kind != gssRequest || keepGSS:
			return p, nil
		}
		h.askedGSS = true
		if err := answer(client, 'N'); err != nil {
			return p, err
		}
	}
}

// Start implements wire.Handler.
func (h *Handler) Start(s *wire.Setup) (wire.Tracker, error) {
	if len(s.Accounts) > 0 {
		return h.startAs(s)
	}
	if s.PreferTLS {
		return h.startPreferringTLS(s)
	}
	server, err := s.Dial()
	if err != nil {
		return nil, err
	}
	l := &login{client: s.Client, server: server}
	if s.ServerTLS {
		_ = server.SetDeadline(time.Now().Add(s.Timeout)) // fails on a closed socket only, as all deadlines here
		if l.serverTLS, err = requireTLS(server); err != nil {
			return nil, err
		}
	}
	if err := s.Admit(server); err != nil {
		return nil, err
	}
	until := time.Now().Add(startupTimeout)
	_, _ = server.SetDeadline(until), s.Client.SetDeadline(until)
	first, err := h.next(s.Client, s.Passthrough)
	if err == nil && first.kind != startupMessage {
		if s.Passthrough {
			return wire.Opaque{Cancel: cancelPassthrough}, nil
		}
		first, err = h.mirrorTLS(l, first)
	}
	if err != nil {
		return nil, err
	}
	return h.logIn(s, l, first)
}

// logIn begins the client's own login. First is its StartupMessage, which is unread.
func (h *Handler) logIn(s *wire.Setup, l *login, first preamble) (wire.Tracker, error) {
	h.started = true
	startup, err := take(s.Client, first.size)
	if err != nil {
		return nil, err
	}

	t := h.newTracker(s.ServerTLS)
	if s.Holder != "" {
		return t, l.trace(t, startup, s.Holder)
	}
	return t, l.begin(startup)
}

// mirrorTLS gives a client in a tunnel TLS if the server has it, and returns its StartupMessage. The way to the server
// is then encrypted, too, as the client has asked.
func (h *Handler) mirrorTLS(l *login, request preamble) (_ preamble, err error) {
	if l.serverTLS == nil {
		if l.serverTLS, err = requestTLS(l.server); err != nil {
			return preamble{}, err
		}
	}
	l.innerTLS = l.serverTLS != nil
	return h.answerTLS(l.client, request, l.innerTLS)
}

// answerTLS accepts or declines a request for TLS, and returns the client's StartupMessage.
func (h *Handler) answerTLS(client wire.Conn, request preamble, accept bool) (_ preamble, err error) {
	h.askedTLS = true
	switch {
	case request.kind == sslRequest && accept:
		err = answer(client, 'S')
	case request.kind == sslRequest:
		err = answer(client, 'N')
	case !accept:
		err = errNoServerTLS
	}
	if err == nil && accept {
		_, err = client.StartTLS()
	}
	if err != nil {
		return preamble{}, err
	}
	return h.next(client, false)
}

// Refuse implements wire.Handler. Clients do not show an error that answers their request for TLS.
func (h *Handler) Refuse(client wire.Conn, n wire.Notice) error {
	if !h.started {
		first, err := h.next(client, false)
		if err == nil && first.kind != startupMessage {
			_, err = h.answerTLS(client, first, true)
		}
		if _, cancel := errors.AsType[*CancelRequest](err); cancel {
			return err
		}
	}
	if n.Kind == wire.NoCertificate {
		n.Hint = `Sign in with "curfew login", then connect with sslmode=require, sslcert, and sslkey.`
	}
	_, err := client.Write(fatal(refusalCodes[n.Kind], n))
	return err
}

// Close implements wire.Handler.
func (h *Handler) Close() {}

// answer answers an SSLRequest or a GSSENCRequest.
func answer(client wire.Stream, b byte) error {
	if unread, _ := client.Peek(0); len(unread) > requestSize { // CVE-2021-23214: an attacker can have inserted them
		return errors.New("unexpected data after the encryption request")
	}
	client.Discard(requestSize)
	_, err := client.Write([]byte{b})
	return err
}

var errNoServerTLS = fmt.Errorf("%w: it doesn't support TLS", wire.ErrServerTLS)

// requestTLS starts TLS with a server. It returns nil if the server has none.
func requestTLS(server wire.Conn) (*tls.ConnectionState, error) {
	var reply []byte
	err := send(server, &pgproto3.SSLRequest{})
	if err == nil {
		reply, err = take(server, 1)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: SSLRequest: %w", wire.ErrServerTLS, err)
	case reply[0] == 'N':
		return nil, nil
	case reply[0] != 'S':
		rest, _ := server.Peek(0)
		return nil, fmt.Errorf("%w: it responded to SSLRequest with %.200q", wire.ErrServer, append(reply, rest...))
	}
	state, err := server.StartTLS()
	return &state, err
}

func requireTLS(server wire.Conn) (*tls.ConnectionState, error) {
	state, err := requestTLS(server)
	if err == nil && state == nil {
		err = errNoServerTLS
	}
	return state, err
}

// take reads n bytes.
func take(s wire.Stream, n int) ([]byte, error) {
	b, err := s.Peek(n)
	if err != nil {
		return nil, err
	}
	defer s.Discard(n)
	return bytes.Clone(b[:n]), nil
}
