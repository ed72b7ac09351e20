// SPDX-License-Identifier: Apache-2.0

package mysql

import "github.com/curfew-proxy/curfew/proxy/protocol/wire"

// maxFailedHandshakes limits the attempts at TLS that fail between two logins. The server counts each toward
// max_connect_errors, and a login clears that count.
const maxFailedHandshakes = 20

// logInPreferringTLS is logIn for wire.Setup.PreferTLS and a client that didn't ask for TLS to the server. If the
// handshake fails, it logs in on a new connection without TLS. It returns the connection in use, also with an error.
func (h *Handler) logInPreferringTLS(s *wire.Setup, srv *server, c credentials) (*server, error) {
	if !srv.greeting.capabilities.has(clientSSL) {
		return srv, h.logIn(s, srv, c, false)
	}

	if h.Service.mayTryTLS() {
		srv.auth.unrequestedTLS = true
		err := h.logIn(s, srv, c, true)
		if !wire.RefusesTLS(err) {
			return srv, err
		}

		h.Service.handshakeFailed()
		srv.Close()
		if srv, err = h.connect(s); err != nil {
			return nil, err
		}
	}

	s.FellBack()
	return srv, h.logIn(s, srv, c, false)
}

func (s *Service) mayTryTLS() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failedHandshakes < maxFailedHandshakes
}

func (s *Service) handshakeFailed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failedHandshakes++
}

// TryTLS returns nil if a server starts TLS on a new connection. It closes the connection.
func (s *Service) TryTLS(conn wire.Conn) error {
	srv, err := s.greeted(conn, abandonTimeout)
	if err != nil {
		return err
	}
	defer srv.abandon(false)

	return srv.respond(srv.nobody(), true)
}
