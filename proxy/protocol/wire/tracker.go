// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"context"
	"errors"
	"time"
)

// Tracker follows the payload of one connection, and knows its state. Its methods do not block, and the relay calls
// them one at a time.
type Tracker interface {
	// FromClient and FromServer get at least one byte, and must not keep p. The relay offers the bytes that a Step
	// neither passes nor drops again: at once if the Step has used some, and otherwise with more bytes behind them.
	FromClient(p []byte) Step
	FromServer(p []byte) Step
	// State says what the server is doing.
	State() State
	// Goodbye returns the message that ends the connection, or nil if none fits in now.
	Goodbye(Notice) []byte
	// Running returns the number of statements that may be running, and a function that stops them.
	Running() (int, Cancel)
}

// MaxLookahead is the most that a Tracker may need to see at once. The relay ends a connection that needs more.
const MaxLookahead = 1 << 17

// Step says what to do with the first bytes of a stream, in the order of its fields.
type Step struct {
	Pass  int    // so many bytes go on unchanged
	Drop  int    // so many bytes behind them do not
	Send  []byte // goes on in their place
	Reply []byte // goes back to the client; FromClient only
	Wait  bool   // offer the rest only after the server has sent something; FromClient only
	Use   Use
	Err   error // ends the connection
}

// Use says what payload means for the idle timeout. A greater value includes the smaller ones.
type Use uint8

// The uses of payload.
const (
	KeepAlive Use = iota // nothing
	Push                 // data that the server sends by itself, such as a notification
	Work                 // a request of the user, or its answer
)

// State says what a server does for a connection.
type State uint8

// The states of a connection.
const (
	Idle    State = iota // nothing, a keep-alive, or a wait for notifications
	Busy                 // a statement runs, or its answer flows
	Unknown              // the payload cannot be read; this state is final
)

// Cancel stops statements, and returns for how many it did. Without an error, the others had already finished.
type Cancel func(ctx context.Context, s Server) (cancelled int, err error)

// Server is the server of a connection whose statements are being cancelled.
type Server interface {
	// Dial opens another connection to the same address, without TLS. It has the deadline of ctx.
	Dial(ctx context.Context) (Conn, error)
	// TLS says how to encrypt the connections from Dial.
	TLS() TLSPolicy
	// Account returns the account of the connection, with a new proof.
	Account(ctx context.Context) (*Account, error)
	// Canceller returns the account session.CancelUser, or nil if the service has no authority.
	Canceller(ctx context.Context) (*Account, error)
	// CancelAs returns the account of cancel_as, or nil if the service has none.
	CancelAs(ctx context.Context) (*Account, error)
	// SessionOver reports whether the session of the connection has ended, so that all its statements may be stopped.
	SessionOver() bool
	// NoteKill notes that the server has accepted an order to end the statements. Another attempt may see their end.
	NoteKill()
	// AwaitTurn waits briefly for the cancels of statements that may wait for this one. Call it before sending anything
	// that could stop the statement.
	AwaitTurn(ctx context.Context)
	// NoteSending notes that a cancel is about to leave, so that a failure of the statement may be its effect.
	NoteSending()
	// PassTurn lets the cancels go on that wait for this one, which the server has accepted.
	PassTurn()

	// Ended reports whether the server shows the end of the statements on their connection within a timeout.
	Ended(timeout time.Duration) bool
	// Unsent reports whether the last bytes that the Tracker has passed have not left this host.
	Unsent() bool
	// SpokeLast reports whether the last payload on the connection came from the server.
	SpokeLast() bool
	// CloseWrite ends the stream to the server on the connection of the statements. See also Interruptible.
	CloseWrite()
	// Disconnect resets the connection of the statements.
	Disconnect()
}

// Opaque is the Tracker of a connection whose payload cannot be read. A statement may run on it at any time.
type Opaque struct{ Cancel Cancel }

// FromClient implements Tracker.
func (Opaque) FromClient(p []byte) Step { return Step{Pass: len(p)} }

// FromServer implements Tracker.
func (Opaque) FromServer(p []byte) Step { return Step{Pass: len(p)} }

// State implements Tracker.
func (Opaque) State() State { return Unknown }

// Goodbye implements Tracker.
func (Opaque) Goodbye(Notice) []byte { return nil }

// Running implements Tracker.
func (o Opaque) Running() (int, Cancel) { return 1, o.Cancel }

// ErrLost says that the server's answers did not fit the requests that a Tracker had seen.
var ErrLost = errors.New("the agent has lost track of the statements of this connection")

// CannotCancel returns a Cancel that fails with err.
func CannotCancel(err error) Cancel {
	return func(context.Context, Server) (int, error) { return 0, err }
}

// closeTimeout is how long an idle server may take to close a connection. It fits into a kill's second.
const closeTimeout = 700 * time.Millisecond

// AskToClose returns a Cancel for a connection whose payload cannot be read. It stops nothing, and fails with err unless
// the connection is idle. An idle server shows that by closing when its stream ends. But a pooler would also close in the
// middle of a statement, so a server that owes an answer is not asked.
func AskToClose(err error) Cancel {
	return func(ctx context.Context, s Server) (int, error) {
		if !s.SpokeLast() {
			return 0, err
		}

		s.AwaitTurn(ctx)
		s.CloseWrite()
		if !s.Ended(closeTimeout) {
			return 0, err
		}
		return 0, nil
	}
}
