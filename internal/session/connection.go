// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Leg is one of the two sockets of a connection.
type Leg uint8

// The legs of a connection.
const (
	ClientLeg   Leg = 1 // between the client and the proxy
	UpstreamLeg Leg = 2 // between the proxy and the upstream service
)

func (l Leg) String() string {
	switch l {
	case ClientLeg:
		return "client"
	case UpstreamLeg:
		return "upstream"
	}
	return fmt.Sprintf("leg %d", uint8(l))
}

// Tuple identifies a TCP socket by its addresses, as seen from the local host.
type Tuple struct {
	Local  netip.AddrPort `json:"local"`
	Remote netip.AddrPort `json:"remote"`
}

// Socket identifies one TCP socket. A closed socket's addresses can be reused, but its cookie (SO_COOKIE) is unique
// until the next boot.
type Socket struct {
	Tuple  Tuple  `json:"tuple"`
	Cookie uint64 `json:"cookie"`
	Leg    Leg    `json:"leg"` // 1 for the client side, 2 for the upstream side
	// Interface is the index of the network device that the socket is bound to (on VRF hosts), or 0 if it isn't bound
	// to one.
	Interface uint32 `json:"interface,omitempty"`
}

// ConnectorLogin says how a connector's host tracks the processes of an SSH connection. It is zero if there's no
// connector, or if that host is known not to track them.
type ConnectorLogin struct {
	Instance string // tells the connector from its standbys
	Label    string // empty if the host should have tracked the connection, but didn't
}

// Connection is one relayed connection: two sockets that belong to a session. A browser's connection can have more
// upstream sockets: see Upstreams. The exported fields are set before the connection is added to the table, and do not
// change. The rest is safe for concurrent use.
type Connection struct {
	ID       uint64 // unique in this process, from 1
	Service  string
	Source   netip.AddrPort // the client's address
	Client   Socket
	Upstream Socket
	Opened   time.Time
	Deadline Instant // the service's own limit on this connection, or zero; see End
	// Since is when the proxy began to evaluate policy for the connection. It may have missed later changes.
	Since Instant
	Login ConnectorLogin
	Relay Relay // ends the connection from user space; the proxy sets it
	// PermitGoodbye lets the last message of the proxy through to the client, on the socket fd. The gate in the kernel sets it, or it
	// is nil.
	PermitGoodbye func(fd int) error
	// HoldUpstream keeps the sweep from destroying the upstream socket fd for CancelTimeout. It only receives meanwhile.
	// The gate in the kernel sets it, or it is nil.
	HoldUpstream func(fd int) error
	// RenewHold lets that time begin anew. It may be nil.
	RenewHold func(fd int) error
	// EachSocket calls use with each open socket, and returns its errors. Use must not block. The proxy sets it, or it
	// is nil.
	EachSocket func(use func(fd int) error) error

	Activity Activity
	// Passive says that opening the connection is not activity. Browsers open connections by themselves.
	Passive bool
	// Database says that the proxy follows the statements of the connection.
	Database bool
	// Accounts has the server's account that the connection uses, or for SSH all that it could use at its start. It is
	// empty if the user logs in with a credential of their own.
	Accounts []string
	// Grants names the grants that have allowed the connection, each as in "prod (5x2xxwjfp2ba)". It is set before the
	// connection is recorded as opened, and never changes.
	Grants []string
	// Tunnel is zero unless the client is the program curfew.
	Tunnel TunnelID

	number      uint64 // of the session in the kernel; Table.Attach sets it
	session     atomic.Pointer[ID]
	missed      atomic.Int64 // see SetMissed
	cause       atomic.Pointer[Reason]
	end         atomic.Pointer[ConnectionEnd]
	interrupted atomic.Bool

	mu      sync.Mutex
	further []Socket // upstream sockets besides Upstream
}

// Relay ends a connection from user space. Its methods do not block, and may be called from any goroutine and more than once.
type Relay interface {
	// Abort closes both sockets with a reset.
	Abort()
	// Goodbye closes both sockets, and tells the client why. Then it calls done with true if the client has received that. That takes
	// a second at most. It returns false, and does nothing, if the relay cannot tell clients.
	Goodbye(why error, done func(told bool)) bool
}

// RemoteRelay is a Relay in another process, which can fail to answer.
type RemoteRelay interface {
	Relay
	// End makes that process call Cancel and Goodbye. It does not block. Wait waits a moment for the answer, and
	// returns a Relay and Canceller whose methods have the results of those calls.
	End(why error) (wait func() Relay)
}

// NewConnection returns a connection of a session. Its other fields are empty.
func NewConnection(s ID) *Connection {
	c := &Connection{}
	c.session.Store(&s)
	return c
}

// Session returns the ID of the session that the connection belongs to. It changes when another session takes over.
func (c *Connection) Session() ID {
	if id := c.session.Load(); id != nil {
		return *id
	}
	return ID{}
}

// Number returns what Table.Attach has returned. It stays the same when another session takes over.
func (c *Connection) Number() uint64 { return c.number }

// SetSockets sets Client and Upstream. They are known only when the connection is in the table already.
func (c *Connection) SetSockets(client, upstream Socket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Client, c.Upstream = client, upstream
}

// Sockets returns Client and Upstream, also while SetSockets runs.
func (c *Connection) Sockets() (client, upstream Socket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Client, c.Upstream
}

// Upstreams returns all upstream sockets: Upstream, which may be closed, and those from AddUpstream.
func (c *Connection) Upstreams() []Socket {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]Socket{c.Upstream}, c.further...)
}

// AddUpstream adds an upstream socket.
func (c *Connection) AddUpstream(s Socket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.further = append(c.further, s)
}

// RemoveUpstream undoes AddUpstream.
func (c *Connection) RemoveUpstream(s Socket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.further, s); i >= 0 {
		c.further = slices.Delete(c.further, i, i+1)
	}
}

// SetInterrupted records that the client was still connected when Relay.Goodbye ended the connection.
func (c *Connection) SetInterrupted() { c.interrupted.Store(true) }

// Interrupted reports whether SetInterrupted was called.
func (c *Connection) Interrupted() bool { return c.interrupted.Load() }

// SetCause records why the agent is about to end the connection while its session goes on.
func (c *Connection) SetCause(cause Reason) { c.cause.Store(&cause) }

// Cause returns the reason from SetCause, or "".
func (c *Connection) Cause() Reason {
	if cause := c.cause.Load(); cause != nil {
		return *cause
	}
	return ""
}
