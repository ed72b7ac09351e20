// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"errors"
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// kind is the kind of a frame. The comments name its body, and after the arrow that of its reply.
type kind uint8

// For both sides.
const (
	kindReply kind = 1 + iota
	kindAgain      // in place of a reply: repeat the call
)

// The steps of a handover, in their order.
const (
	kindGreeting kind = 16 + iota // old: greeting
	kindState                     // old: a value of the caller, after kindGreeting, kindQuiet and kindTake
	kindListener                  // old: its address, with the socket
	kindTable                     // old: session.Contents
	kindCopied                    // old: that was all of the table
	kindPrepared                  // new
	kindQuiet                     // old: no request is under way
	kindTake                      // new: the session file is open
	kindFinal                     // old: final
	kindProcess                   // old: process, with the socket of its link unless it is the sender
)

// From an old process.
const (
	kindLookUp         kind = 48 + iota // lookUp -> found
	kindAuthorize                       // question -> decision
	kindRegister                        // connection, with both sockets -> registered
	kindUpstream                        // upstream, with the socket -> registered
	kindUpstreamClosed                  // upstream
	kindRelayed                         // relayed
	kindRefused                         // refused
	kindActivity                        // []activity
	kindClosed                          // closed
	kindBeginRequest                    // request -> decision
	kindFinishRequest                   // the ID of a request
	kindHTTP                            // httpRequest -> httpResponse
	kindCookie                          // httpRequest -> session.Key, which is zero without a session
	kindGrants                          // question -> granted
	kindSpare                           // spareWanted -> spareLent, with the socket
)

// To an old process.
const (
	kindEnd        kind = 80 + iota // order -> progress, up to four times
	kindAbort                       // the ID of a connection
	kindEndRequest                  // the ID of a request
	kindCancel                      // proxy.CancelName -> decision
	kindStop                        // end all connections, and exit
	kindAccounts                    // []proxy.CancelAccount
	kindDeadline                    // deadline
	kindFreeLocks                   // the ID of a connection; only with begun.Patient
)

type greeting struct {
	Refusal   string // why there is no handover
	Listeners int
}

type final struct {
	Changes   session.Contents
	Entries   []terminator.Entry
	Processes int
}

// process is a proxy process that only relays.
type process struct {
	PID         int
	Version     string
	Since       session.Instant // when it gave up the sessions
	Connections []connection
	Requests    []request
}

// connection is a session.Connection.
type connection struct {
	ID               uint64
	Session          session.ID
	Service          string
	Source           netip.AddrPort
	Client, Upstream session.Socket
	Further          []session.Socket
	Opened           time.Time
	Deadline, Since  session.Instant
	Passive, Both    bool
	Cancels          bool // its relay is a session.Canceller
	Database         bool
	Announced        bool // a proxy.Observer has heard of it
	Activity         activity
	Accounts         []string
	Grants           []string
	Tunnel           session.TunnelID
	Login            session.ConnectorLogin
	End              session.Instant      // see session.Connection.SetEnd
	Why              *fault               // of that end
	EngineEnds       map[string]time.Time // see authz.Authorizer.EngineEnds
}

func describe(c *session.Connection) connection {
	_, cancels := c.Relay.(session.Canceller)
	m := connection{ID: c.ID, Session: c.Session(), Service: c.Service, Source: c.Source, Client: c.Client,
		Upstream: c.Upstream, Further: c.Upstreams()[1:], Opened: c.Opened, Deadline: c.Deadline, Since: c.Since,
		Passive: c.Passive, Both: c.Activity.Both, Cancels: cancels, Activity: activity{State: c.Activity.State()},
		Accounts: c.Accounts, Grants: c.Grants, Database: c.Database, Tunnel: c.Tunnel, Login: c.Login}
	if end := c.End(); end.At != c.Limit() {
		m.End = end.At
		m.Why = faultOf(end.Why)
	}
	return m
}

// deadline is the new deadline of a connection's sockets.
type deadline struct {
	Connection uint64
	At         session.Instant
}

// activity is what changes about a connection.
type activity struct {
	ID      uint64
	State   session.ActivityState
	Payload [2]session.Instant // Activity.LastPayload of the client's leg and the upstream's
	Name    proxy.CancelName
}

type lookUp struct {
	Key  session.Key
	Addr netip.Addr // if it is valid, in place of Key
}

type found struct {
	Session session.Session
	Err     *fault
}

type question struct {
	Session session.Session
	Service string
	Source  netip.AddrPort
}

type decision struct {
	ID  string
	Err *fault
}

type granted struct {
	Grants   []session.Grant
	Decision string
	Err      *fault
}

type registered struct {
	Client, Upstream session.Socket
	Deadline         session.Instant
	Both             bool
	Err              *fault
}

type upstream struct {
	Connection uint64
	Socket     session.Socket
}

type relayed struct {
	Connection uint64
	Session    session.Session
	Plain      bool
	Decision   string
	UpstreamID uint32
}

type refused struct {
	proxy.Refused // without Err
	Fault         *fault
}

type closed struct {
	Activity    activity
	Reason      session.Reason
	Err         *fault
	Interrupted bool
}

// request is an authz.OpenRequest.
type request struct {
	ID uint64
	authz.Request
	Key       session.Key
	Service   string
	Source    netip.AddrPort
	Upgrade   bool
	EngineEnd time.Time
}

func describeOpen(id uint64, r *authz.OpenRequest) request {
	return request{id, r.Request, r.Key, r.Service, r.Source, r.Upgrade, r.EngineEnd()}
}

type order struct {
	Connection uint64
	Why        *fault
}

// progress has one of its fields.
type progress struct {
	Begun     *begun
	Accepted  bool // see statements.LockWaiter
	Cancelled *session.Statements
	Goodbye   *goodbye
}

// begun has the results of Cancel and Goodbye.
type begun struct {
	Running int
	Tells   bool
	Listens bool // see statements.Listens

	// KeepsLocks says that the process leaves the upstream's socket open, as after statements.LockHolder.KeepLocks.
	KeepsLocks    bool
	InTransaction bool
	// Patient says that it keeps the locks until kindFreeLocks, and sends progress.Accepted for a cancel. Otherwise it
	// frees them after a second.
	Patient bool
}

type goodbye struct{ Told, Interrupted bool }

// fault is an error, with all by which the proxy tells errors apart.
type fault struct {
	Text   string
	Reason session.Reason // of a *session.Refusal; or empty
	Ended  *session.EndedError
	Is     uint64 // a bit for each of sentinels
}

// sentinels may only grow at the end.
var sentinels = []error{session.ErrUnknownKey, session.ErrTooMany, session.ErrNotFound, session.ErrAddressShared,
	session.ErrStale, session.ErrRequestDenied, session.ErrUnverifiedEmail, session.ErrAccountLost,
	session.ErrTimeOver, session.ErrEngineSilent, session.ErrSignInTooOld}

func faultOf(err error) *fault {
	if err == nil {
		return nil
	}
	f := &fault{Text: err.Error()}
	if refusal, ok := errors.AsType[*session.Refusal](err); ok {
		f.Reason = refusal.Reason
	}
	f.Ended, _ = errors.AsType[*session.EndedError](err)
	for i, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			f.Is |= 1 << i
		}
	}
	return f
}

// err undoes faultOf.
func (f *fault) err() error {
	if f == nil {
		return nil
	}
	return f
}

func (f *fault) Error() string { return f.Text }

func (f *fault) Unwrap() (list []error) {
	if f.Reason != "" {
		list = append(list, session.Refuse(f.Reason, errors.New(f.Text)))
	}
	if f.Ended != nil {
		list = append(list, f.Ended)
	}
	for i, sentinel := range sentinels {
		if f.Is&(1<<i) != 0 {
			list = append(list, sentinel)
		}
	}
	return list
}
