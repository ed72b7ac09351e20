// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	// clientTimeout is how long a client may take for one step. The server's connect_timeout is 10 s by default, and the
	// proxy must abandon the login before that.
	clientTimeout = 8 * time.Second
	// serverTimeout is how long a server may take to check a proof. It can wait for a second factor.
	serverTimeout = time.Minute
	// turnPoll is how long the proxy waits for one side when it does not know which one speaks next.
	turnPoll = 20 * time.Millisecond
)

// Handler implements wire.Handler.
type Handler struct {
	Service *Service
	Aliases Aliases
	// DialSpare opens a connection to the server for a client that is not known yet.
	DialSpare func(context.Context) (wire.Conn, error)

	shown     *greeting // what the client was greeted with; nil before that
	spare     *spare
	sequence  sequence
	clientTLS bool
	responded bool      // the client has sent its credentials, or never will
	failure   *reported // what the client reads instead of the proxy's notice; or nil
	tracker   *tracker
}

// BeforeTLS implements wire.Handler.
func (h *Handler) BeforeTLS(client wire.Stream) error {
	var g greeting
	g, h.spare = h.Service.greetStranger(h.DialSpare)
	g.capabilities = g.capabilities&^clientCompress | clientSSL
	if err := h.greet(client, g); err != nil {
		return err
	}
	b, err := client.Peek(headerSize + sslRequestSize)
	switch {
	case err != nil:
		return err
	case b[0] == 0x16 && b[1] == 3:
		return errors.New("TLS handshake before the greeting: use the agent's main port")
	case bodySize(b) != sslRequestSize || !capabilitiesOf(b[headerSize:]).has(clientSSL):
		h.sequence, h.responded = 2, true
		return wire.ErrNoTLS
	}
	h.clientTLS = true
	_, err = h.sequence.read(client)
	return err
}

func (h *Handler) greet(client wire.Stream, g greeting) error {
	h.shown = &g
	return h.sequence.write(client, g.body())
}

// Start implements wire.Handler. It admits the connection only when the server has accepted the login, because the end
// of a session would interrupt that: see server.abandon.
func (h *Handler) Start(s *wire.Setup) (_ wire.Tracker, err error) {
	var srv *server
	defer func() {
		if err != nil && srv != nil {
			srv.abandon(s.ServerTLS)
		}
		if h.failure, _ = errors.AsType[*reported](err); h.failure != nil && !errors.Is(err, wire.ErrServer) {
			err = fmt.Errorf("%w: %w", wire.ErrLogin, err)
		}
	}()
	if h.shown == nil { // in a tunnel
		if srv, err = h.connect(s); err != nil {
			return nil, err
		}
		if opaque, err := h.greetInTunnel(s, srv); err != nil {
			return nil, err
		} else if opaque {
			return wire.Opaque{Cancel: wire.AskToClose(errPassthrough)}, s.Admit(srv.Conn)
		}
	}
	withTLS := s.ServerTLS || srv != nil && h.clientTLS // a client in a tunnel has asked for TLS up to the server
	c, err := h.readCredentials(s.Client, srv == nil)
	if err == nil && srv == nil {
		srv, err = h.connect(s)
	}
	if err != nil {
		return nil, err
	}
	if s.PreferTLS && !withTLS {
		srv, err = h.logInPreferringTLS(s, srv, c)
	} else {
		err = h.logIn(s, srv, c, withTLS)
	}
	if err != nil {
		return nil, err
	}
	return h.tracker, nil
}

// UpstreamID returns the ID of the connection at the server. It is valid from the call of wire.Proxy.Admit on.
func (h *Handler) UpstreamID() uint32 {
	if h.tracker == nil {
		return 0
	}
	return h.tracker.backend.ID
}

var errPassthrough = fmt.Errorf("with passthrough, %w", wire.ErrNoLogin)

// connect returns a connection on which the server has greeted.
func (h *Handler) connect(s *wire.Setup) (*server, error) {
	srv := h.Service.claim(h.spare)
	if h.spare = nil; srv != nil {
		return srv, nil
	}
	conn, err := s.Dial()
	if err != nil {
		return nil, err
	}
	return h.Service.greeted(conn, s.Timeout)
}

// greetInTunnel passes the server's greeting on, and starts TLS if the client asks for it. Opaque says that the
// client's answer is unread, and that nothing behind it can be read.
func (h *Handler) greetInTunnel(s *wire.Setup, srv *server) (opaque bool, err error) {
	g := srv.greeting
	if !s.Passthrough {
		g.capabilities &^= clientCompress
	}
	_ = s.Client.SetDeadline(time.Now().Add(clientTimeout))
	if err := h.greet(s.Client, g); err != nil {
		return false, err
	}
	b, err := s.Client.Peek(headerSize + sslRequestSize)
	if err != nil {
		return false, err
	}
	wanted := capabilitiesOf(b[headerSize:]) & g.capabilities
	if opaque = s.Passthrough && wanted.has(clientSSL|clientCompress); opaque || !wanted.has(clientSSL) {
		return opaque, nil
	}
	if _, err = h.sequence.read(s.Client); err == nil {
		_, err = s.Client.StartTLS()
	}
	h.clientTLS = true
	return false, err
}

// readCredentials reads the answer to the greeting. While a server waits for it, the deadline must not move.
func (h *Handler) readCredentials(client wire.Conn, newDeadline bool) (credentials, error) {
	if newDeadline {
		_ = client.SetDeadline(time.Now().Add(clientTimeout))
	}
	h.responded = true
	body, err := h.sequence.read(client)
	if err != nil {
		return credentials{}, err
	}
	return parseResponse(body, h.shown.capabilities&^clientCompress)
}

// logIn logs the client in, admits the connection, and sets h.tracker.
func (h *Handler) logIn(s *wire.Setup, srv *server, c credentials, withTLS bool) error {
	if c.capabilities&^(srv.greeting.capabilities|clientSSL|clientMySQL|clientSecureConnection) != 0 {
		return &reported{refusalCodes[wire.Unreachable], "curfew: the database changed. Connect again."}
	}
	if err := s.Alive(); err != nil {
		return err
	}
	database := c.takeUnusualDatabase()
	authenticate := h.authenticate
	if len(s.Accounts) > 0 {
		authenticate = h.authenticateAs
	}
	ok, err := authenticate(s, srv, c, withTLS)
	if err != nil {
		return err
	}
	h.Service.loginSucceeded()
	if database != "" {
		if ok, err = srv.use(database); err != nil {
			return err
		}
	}
	h.tracker = newTracker(h.Service, h.Aliases, srv, c)
	h.tracker.response.end(&fields{rest: ok[1:]}, true) // its status says whether autocommit is on
	h.tracker.backend.Login = len(s.Accounts) > 0
	if h.tracker.canKill() {
		if err := srv.identify(&h.tracker.backend, c.capabilities); err != nil {
			return fmt.Errorf("identify the server: %w", err)
		}
	}
	if err := s.Admit(srv.Conn); err != nil {
		return err
	}
	if h.shown.id != srv.greeting.id {
		h.Aliases.Add(h.shown.id, srv.greeting.id)
	}
	_ = s.Client.SetDeadline(time.Now().Add(clientTimeout))
	return h.sequence.write(s.Client, ok)
}

// authenticate relays proofs until the server accepts the client. It returns the server's OK without sending it.
func (h *Handler) authenticate(s *wire.Setup, srv *server, c credentials, withTLS bool) (ok []byte, err error) {
	srv.auth.clientTLS, srv.auth.foreignSalt = h.clientTLS, !bytes.Equal(h.shown.salt, srv.greeting.salt)
	if withTLS && !h.clientTLS {
		ownKey() // the first call is too slow for the relay
	}
	_ = srv.SetDeadline(time.Now().Add(s.Timeout))
	if err := srv.respond(c, withTLS); err != nil {
		return nil, err
	}
	var proof []byte
	for {
		_ = srv.SetDeadline(time.Now().Add(serverTimeout))
		again := srv.auth.fetching
		toClient, err := srv.receive()
		if ended := s.Alive(); ended != nil {
			return nil, ended
		}
		if err != nil || srv.phase == loggedIn {
			return toClient, err
		}
		until := time.Now().Add(clientTimeout)
		_ = s.Client.SetDeadline(until)
		if err := h.sequence.write(s.Client, toClient); err != nil {
			return nil, err
		}
		for ; srv.auth.asked && clientSpeaksNext(s.Client, srv, until); again = false {
			if !again {
				if proof, err = h.sequence.read(s.Client); err != nil {
					return nil, err
				}
			}
			if err := h.relayProof(s, srv, proof); err != nil {
				return nil, err
			}
		}
	}
}

func (h *Handler) relayProof(s *wire.Setup, srv *server, proof []byte) error {
	if err := s.Alive(); err != nil {
		return err
	}
	toServer, toClient, err := srv.auth.fromClient(proof)
	if err != nil {
		return err
	}
	return errors.Join(srv.sequence.write(srv, toServer), h.sequence.write(s.Client, toClient))
}

// clientSpeaksNext returns false if the server goes on without an answer. Plugins such as Kerberos can do that.
func clientSpeaksNext(client wire.Conn, srv *server, until time.Time) bool {
	if proofSizes[srv.auth.plugin] > 0 || srv.auth.password {
		return true
	}
	defer func() { _, _ = client.SetDeadline(until), srv.SetDeadline(until.Add(serverTimeout)) }()
	speaks := func(c wire.Conn) bool {
		_ = c.SetDeadline(time.Now().Add(turnPoll))
		_, err := c.Peek(1)
		return !errors.Is(err, os.ErrDeadlineExceeded)
	}
	for time.Now().Before(until) && !speaks(client) {
		if speaks(srv) {
			return false
		}
	}
	return true
}

// Refuse implements wire.Handler. A client that has not been greeted reads the error in place of the greeting.
func (h *Handler) Refuse(client wire.Conn, n wire.Notice) error {
	code, text := refusalCodes[n.Kind], n.String()
	if h.failure != nil {
		code, text = h.failure.errorCode, h.failure.text
	}
	if h.shown == nil {
		code.state = ""
	} else if !h.responded {
		if _, err := h.sequence.read(client); err != nil {
			return err
		}
	}
	return h.sequence.write(client, code.body(text))
}

// Close implements wire.Handler.
func (h *Handler) Close() {
	if h.spare != nil {
		h.Service.putBack(h.spare)
		h.spare = nil
	}
	if h.tracker != nil && h.tracker.changing {
		h.Service.endChange(false)
	}
	h.tracker = nil
}
