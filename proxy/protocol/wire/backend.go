// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"errors"
	"time"

	"github.com/curfew-proxy/curfew/internal/statements"
)

// Backend says how to find the work of a connection at its server, also after the connection has gone. Later
// releases read its JSON.
type Backend struct {
	ID     uint32 `json:"id,omitzero"`     // of the process or thread, as the upstream has named it
	Pooled bool   `json:"pooled,omitzero"` // ID is a pooler's or a router's own
	TLS    bool   `json:"tls,omitzero"`
	Login  bool   `json:"login,omitzero"`  // the proxy has logged in to an account
	Server string `json:"server,omitzero"` // differs between servers behind one address

	// The statements were sent between these times, by the clock of this host. Until is zero while the connection lasts.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"-"`

	// For PostgreSQL only, except that MongoDB also has LoggedIn.
	Key      []byte `json:"key,omitzero"`
	Database string `json:"database,omitzero"`
	Holder   string `json:"holder,omitzero"`
	Started  int64  `json:"started,omitzero"`   // the start of the server, by its own clock
	LoggedIn int64  `json:"logged_in,omitzero"` // by the same clock
	// User is the backend's role, if cancel_as may look for it. UncheckedTLS says that the connection has TLS to the
	// server, although the service has no upstream_tls.
	User         string `json:"user,omitzero"`
	UncheckedTLS bool   `json:"unchecked_tls,omitzero"`
	// Direct says that the backend has shown the certificate of the login. So it serves no other client.
	Direct bool `json:"direct,omitzero"`
}

// Traceable is a Tracker whose statements can be looked for without their connection.
type Traceable interface {
	// Backend returns false until the login is complete.
	Backend() (_ Backend, known bool)
	// EndsWithStream reports whether an end of the server's stream now shows that no statement runs. Poolers and
	// balancers close connections whose statements go on, so it shows nothing while an answer is due.
	EndsWithStream() bool
	// Awaitable reports whether to keep the connection for the server's answer. Otherwise it is reset, because to stop a
	// statement counts more than to see its end. A reset drops requests that the server has not begun, and fails a
	// statement that sends something before it commits. So in doubt, the answer is no. CancelFailed is false while the
	// cancel is under way.
	Awaitable(cancelFailed bool) bool
}

// EarlySender is a Tracker for a protocol without cancel requests, where a failed write may be all that stops a
// statement.
type EarlySender interface {
	// MaySendBeforeCommit reports whether an unanswered statement, by its text, may send something and commit later.
	MaySendBeforeCommit() bool
	// SendsBeforeCommit reports whether the server has begun to send rows, and may commit after them.
	SendsBeforeCommit() bool
}

// Interruptible is a Tracker whose server may interrupt a statement when its stream ends, with unwanted effects such as
// releasing a write that waits for its locks.
type Interruptible interface {
	// MustStayOpen reports whether the proxy must wait for the server's response before it ends the stream.
	MustStayOpen() bool
}

// Transactional is a Tracker for a server with transactions. Such a server frees the locks of a connection that ends.
type Transactional interface {
	// InTransaction reports whether an idle connection is known to be in a transaction, or to have taken other locks.
	InTransaction() bool
	// Continues is InTransaction without named locks, which a connection may have released long ago.
	Continues() bool
	// Succeeded reports whether the answer to the last statement was no error. It is valid when no statement runs.
	Succeeded() bool
}

// AnswerTimeout is how long the last bytes of a connection may take after the server has shown its end elsewhere. They
// say whether a statement was faster than its cancel.
const AnswerTimeout = 250 * time.Millisecond

var (
	// ErrStillListed says that the server was asked, and has the statement.
	ErrStillListed = statements.ErrStillListed
	// ErrNoLogin says that a cancel has done all that it can without a login. If the upstream has closed the
	// connection, the outcome is statements.ErrNotVisible.
	ErrNoLogin = errors.New("the agent has no login for this connection")
	// ErrPassword says that the server has refused a password. Further attempts could lock the account.
	ErrPassword = errors.New("the server rejected the password")
	// ErrOtherServer says that no connection has reached the server of a Backend.
	ErrOtherServer = errors.New("the upstream address points to a different server")
)

// exitTimeout is how long a process or thread may take to go. It leaves time for a login within a kill's second.
const exitTimeout = 600 * time.Millisecond

// AwaitExit repeats look until that says gone. It returns false if that takes too long.
func AwaitExit(look func() (gone bool, err error)) (gone bool, err error) {
	gone, err = look() // the first look orders the exit; at a far server, it alone takes longer than exitTimeout

	until := time.Now().Add(exitTimeout)
	for pause := time.Millisecond / 2; !gone && err == nil && time.Now().Before(until); {
		time.Sleep(pause)
		pause = min(2*pause, exitTimeout/10)
		gone, err = look()
	}
	return gone, err
}
