// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Gateway is the side of a browser's connection that package proxy implements. Explain and SendGoodbye can be called
// during a request. With HTTP/1.1, the other methods are called one at a time, and Closed is the last. With HTTP/2,
// requests call them at the same time, and all but Dial also after Closed.
type Gateway interface {
	// Application returns the present settings of the application. They are empty if it was removed. Reloaded says that
	// the configuration was reloaded since the last call. Dial uses the new one from then on.
	Application() (app Application, reloaded bool)
	// Authorize checks that a session may use the service now. The error can be ErrOtherSession.
	Authorize(session.Session) error
	// Left returns the time until a session ends at the latest.
	Left(session.Session) time.Duration
	// Session returns the ID of the session that the connection belongs to. It returns false if there is none yet.
	Session() (session.ID, bool)
	// Dial opens an upstream connection, and registers both sockets for the session of the last Authorize. Relay ends
	// the connection. Ctx is cancelled when the request or the browser's connection ends. The error can wrap ErrBusy.
	Dial(ctx context.Context, relay session.Relay) (net.Conn, error)
	// Explain says for the user why a connection ends.
	Explain(why error) string
	// SendGoodbye calls send, which writes the last message and ends the TLS stream. It lets that through the gate, and
	// waits until the browser has received it. It returns false if the browser has not.
	SendGoodbye(send func() error) bool
	// ClientEnded gets the error of each read from the client that fails, except by a deadline. Upgraded says that the
	// connection has changed to another protocol. It can be called at any time.
	ClientEnded(err error, upgraded bool)
	// Activity returns where to note activity, or nil before the first Dial. KeepAlives says that all data from the
	// client counts. It is safe for concurrent use.
	Activity() (_ *session.Activity, keepAlives bool)
	// ReserveStream counts a request that is not forwarded, until release is called. It returns false if there are too
	// many.
	ReserveStream() (release func(), ok bool)
	// LoginFailed is called during a request that was authorized.
	LoginFailed(why error)
	// Closed is called once, after the browser's connection was closed. Own is why the Server has closed it, or
	// asked the client to. Otherwise it is empty.
	Closed(own session.Reason)
}

// Errors of a Gateway.
var (
	// ErrOtherSession means that the connection belongs to another session.
	ErrOtherSession = errors.New("the connection belongs to another session")
	// ErrBusy means that the request must wait for one of the upstream connections that its connection has.
	ErrBusy = errors.New("connections to this service")
)

// Receipt is a connection from Gateway.Dial that can tell whether a request has missed the application.
type Receipt interface {
	// Mark is called before a request is written.
	Mark()
	// Undelivered is called after Close. It reports whether the application had closed the connection before any byte
	// since Mark arrived.
	Undelivered() bool
}
