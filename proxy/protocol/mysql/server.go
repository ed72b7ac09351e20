// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"errors"
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// server is a connection to the server, from its greeting to the end of the login.
type server struct {
	wire.Conn
	greeting greeting
	sequence sequence
	auth     auth
	phase    phase
	relogin  *relogin // nil unless the proxy has logged in for a client
}

type phase uint8

const (
	greeted phase = iota
	authenticating
	loggedIn
	over // refused, or broken
)

// readGreeting waits for the greeting on a new connection. After an error, it has closed the connection.
func readGreeting(conn wire.Conn, timeout time.Duration) (*server, error) {
	s := &server{Conn: conn}
	_ = conn.SetDeadline(time.Now().Add(timeout)) // fails on a closed socket only, as all deadlines in this package
	body, err := s.sequence.read(conn)
	if err == nil {
		s.greeting, err = parseGreeting(body)
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w: %w", wire.ErrServer, err)
	}
	s.auth.salt = s.greeting.salt
	return s, nil
}

// respond starts TLS if withTLS is set, and sends the credentials.
func (s *server) respond(c credentials, withTLS bool) error {
	if withTLS && !s.greeting.capabilities.has(clientSSL) {
		return fmt.Errorf("%w: it doesn't support TLS", wire.ErrServerTLS)
	}
	s.phase = over
	s.auth.serverTLS, s.auth.multiFactor = withTLS, c.capabilities.has(clientMultiFactor)
	s.auth.begin(&c)
	c.capabilities = c.capabilities&^clientSSL | clientPluginAuth
	if withTLS {
		c.capabilities |= clientSSL
		if err := s.sequence.write(s, c.response()[:sslRequestSize]); err != nil {
			return fmt.Errorf("%w: %w", wire.ErrServer, err)
		}
		if _, err := s.StartTLS(); err != nil {
			return err
		}
	}
	s.phase = authenticating
	return s.sequence.write(s, c.response())
}

// receive reads the server's next packet of the login, and returns what the client gets for it, or nil.
func (s *server) receive() ([]byte, error) {
	body, err := s.sequence.read(s)
	if err != nil {
		s.phase = over
		return nil, fmt.Errorf("%w: %w", wire.ErrServer, err)
	}
	toClient, done, err := s.auth.fromServer(body)
	switch {
	case done && body[0] == errPacket:
		s.phase = over
		return nil, parseError(body)
	case done:
		s.phase = loggedIn
	}
	return toClient, err
}

const (
	// abandonedUser is in the server's log for a client that has gone before it has named a user.
	abandonedUser  = "curfew-no-client"
	abandonTimeout = 5 * time.Second
)

// ownCredentials are for a login without a client. They lack a user.
var ownCredentials = credentials{
	capabilities: clientMySQL | clientProtocol41 | clientSecureConnection, collation: utf8mb4,
}

// nobody returns credentials for a login that is meant to fail.
func (s *server) nobody() credentials {
	c := ownCredentials
	c.user, c.plugin = abandonedUser, s.greeting.plugin
	return c
}

// abandon takes a login to its end without the client, and closes the connection.
//
// A server counts interrupted and malformed logins by host, and after max_connect_errors it refuses the gateway and so
// all users. It does not count a wrong password.
func (s *server) abandon(withTLS bool) {
	defer s.Close()
	_ = s.SetDeadline(time.Now().Add(abandonTimeout))
	if s.phase == greeted {
		_ = s.respond(s.nobody(), withTLS && s.greeting.capabilities.has(clientSSL)) // errors show in s.phase, here and below
	}
	for steps := 0; s.phase == authenticating && steps < maxAuthSteps; steps++ {
		if s.auth.steps = 0; s.auth.asked {
			_ = s.sequence.write(s, s.auth.wrongProof())
		}
		_, _ = s.receive()
	}
	if s.phase == loggedIn {
		_ = new(sequence).write(s, []byte{comQuit})
	}
}

// use selects a database after a login, and returns the server's OK.
func (s *server) use(database string) ([]byte, error) {
	if err := new(sequence).write(s, append([]byte{comInitDB}, database...)); err != nil {
		return nil, err
	}
	body, err := s.sequence.read(s)
	if len(body) > 0 && body[0] == errPacket {
		return nil, parseError(body)
	}
	return body, err
}

// queryValue runs a query for one value after a login. It returns "" if the server refuses, as it does for an expired
// password.
func (s *server) queryValue(query string, agreed capabilities) (value string, err error) {
	command := []byte{comQuery}
	if agreed.has(clientQueryAttributes) {
		command = append(command, noAttributes...)
	}
	if err := new(sequence).write(s, append(command, query...)); err != nil {
		return "", err
	}
	r := response{capabilities: agreed, expects: resultStart}
	for range maxAuthSteps {
		body, err := s.sequence.read(s)
		if err != nil {
			return "", err
		}
		if r.packet(body, len(body)); r.expects == nothing {
			if len(body) > 0 && body[0] == errPacket {
				return "", nil
			}
			return value, nil
		}
		f := fields{rest: body}
		value = string(f.bytes(f.length())) // the last packet before the end is the row
	}
	return "", errors.New("too many packets for one row")
}
