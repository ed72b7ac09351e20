// SPDX-License-Identifier: Apache-2.0

// Package wire contains what package proxy and the protocol packages share: connections during startup, and the Tracker
// that follows a connection afterward. It's unaware of sessions and sockets.
package wire

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"
)

// Stream is a stream of bytes with a read buffer.
type Stream interface {
	// Peek waits for at least n bytes, and returns all that have arrived. They are valid until the next call.
	Peek(n int) ([]byte, error)
	// Discard removes n bytes that Peek has returned.
	Discard(n int)
	io.Writer
}

// Conn is a connection to a client or a server before the relay begins. The relay goes on with its unread bytes.
type Conn interface {
	net.Conn
	Stream
	// StartTLS makes a handshake. All further bytes are encrypted.
	StartTLS() (tls.ConnectionState, error)
	// Present makes StartTLS call certificate if the server asks for one. For nil, the upstream's own settings apply.
	Present(certificate func() *tls.Certificate)
}

// Handler takes one client from its first byte to the relay. One goroutine at a time may use it.
type Handler interface {
	// BeforeTLS serves a stranger on a port that asks for TLS. It returns nil if the handshake follows.
	BeforeTLS(client Stream) error
	// Start connects an authorised client with the server. If it succeeds, it has called s.Admit.
	Start(s *Setup) (Tracker, error)
	// Refuse tells the client why it is refused, at any step. It first reads what the client must send before that.
	Refuse(client Conn, n Notice) error
	// Close releases what the Handler and its Tracker hold. It does not block.
	Close()
}

// Proxy is what the proxy does for a handler while a connection starts.
type Proxy interface {
	// Dial opens the connection to the server, without TLS.
	Dial() (Conn, error)
	// Admit binds both connections to the session. No statement may reach the server before.
	Admit(server Conn) error
	// Alive returns an error if the session has ended. After Admit, the kernel sees to that.
	Alive() error
	// Account chooses the account for the user name that the client has sent. For "", that is the first allowed one.
	Account(asked string) (*Account, error)
	// KeepWaiting reports whether to wait longer for a client that has not named its user. Call it about once a second
	// before Account. After false without an error, the name makes no difference.
	KeepWaiting() (bool, error)
	// FellBack is called when a server offers TLS, but takes this client only without it. See PreferTLS.
	FellBack()
}

// Setup is what a Handler needs to start a connection.
type Setup struct {
	Proxy
	Client Conn

	// Accounts has the names of all accounts of the service. If it is empty, users log in themselves.
	Accounts []string

	// Holder is as in Account. It is empty unless the service has cancel_as.
	Holder string

	PreferTLS   bool          // as in TLSPolicy; never together with ServerTLS
	ServerTLS   bool          // the server must be reached with TLS
	Passthrough bool          // a client's own encryption and compression go to the server unread
	Timeout     time.Duration // for the first answers of the server
}

// Errors of Handlers. Match them with errors.Is.
var (
	ErrNoTLS     = errors.New("the client didn't use TLS")
	ErrServer    = errors.New("the upstream didn't accept the connection")
	ErrServerTLS = errors.New("TLS with the upstream")
	ErrLogin     = errors.New("the login failed")
)

// Notice tells a user why a connection is refused or ended, and what to do.
type Notice struct {
	Kind          Kind
	Message, Hint string // one line each; Hint may be empty
}

// Kind selects the error code of a Notice.
type Kind uint8

// The kinds of notices.
const (
	Denied Kind = iota
	NoCertificate
	TooMany
	Unreachable
)

func (n Notice) String() string {
	if n.Hint == "" {
		return n.Message
	}
	return n.Message + ". " + n.Hint
}
