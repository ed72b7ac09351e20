// SPDX-License-Identifier: Apache-2.0

// Package dialout defines the protocol between connectors and nodes: messages, tokens, certificates, and removals. It
// doesn't open connections or keep state.
//
// A connector dials a node's main port with TLS 1.3, and both sides present certificates from the cluster's CA. The
// connection then waits at the node as a spare until it carries one user's connection:
//
//	connector                 node
//	Hello          ----->
//	               <-----     Welcome
//	               <-----     Request, at any later time
//	Answer         ----->
//	payload        <---->     payload
//
// A node keeps its last spare and sends ActionCallBack on it. The connector then opens a new connection and sends a
// Hello with the request's ID, immediately followed by the Answer. This saves one round trip during a burst of users.
//
// A load balancer or proxy can hide the loss of either side, so the node also sends ActionProbe or ActionKeepAlive on
// each spare, and both sides drop the spares of an unresponsive peer.
//
// The node ends its payload in one of three ways:
//
//	close_notify   the stream is complete; the other direction stays open
//	FIN            the client is gone: deliver what has arrived, then reset the server
//	RST            the session has ended: drop any data queued for the server, and reset it
package dialout

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/curfew-proxy/curfew/internal/trust/pki"
)

// ALPN names version 1 of the protocol. Its messages are JSON, and may only gain fields.
const ALPN = "curfew-connector"

// ALPNMember and an ID are offered beside ALPN. Other members behind the same load balancer refuse the handshake.
const ALPNMember = "curfew-member-"

// Limits of the protocol.
const (
	MaxFromConnector = 8 << 10  // bytes of a message
	MaxFromMember    = 64 << 10 // bytes of a message
	MaxMembers       = 64       // that a connector dials
	MaxLogins        = 512      // in a Request
	// Spares is how many connections a connector keeps at each member while it is at rest.
	Spares = 4
	// MaxCallbacks is how many callbacks a member awaits from the connectors with one name.
	MaxCallbacks = 32
	// ProbePatience is how late a probe or its answer may be.
	ProbePatience = 15 * time.Second
	// SpreadEach times Welcome.Connectors is the time over which connectors spread their return to a member.
	SpreadEach = 8 * time.Millisecond
)

// Hello is the first message of a connector.
type Hello struct {
	Spare   bool     `json:"spare,omitempty"`   // otherwise the connection ends after the Welcome
	Join    *Join    `json:"join,omitempty"`    // in place of a certificate
	Renew   bool     `json:"renew,omitempty"`   // its certificate
	Members []string `json:"members,omitempty"` // the IDs of those that it dials
	Version string   `json:"version,omitempty"` // of its program, with Spare; see Origin

	// Process is random, and tells two running copies of one key apart. Only a connector that sends it knows
	// ActionProbe, ActionKeepAlive and ActionCallBack.
	Process string `json:"process,omitempty"`
	// Renamed means that its host had another name when it made its key. Of two copies, the other one is the original.
	Renamed bool `json:"renamed,omitempty"`
	// Callback is the ID of a Request with ActionCallBack. The Answer follows, and there is no Welcome.
	Callback string `json:"callback,omitempty"`
	// Tracks says whether its host tracks processes now. Only a connector that sends it knows ActionLogins.
	Tracks *bool `json:"tracks,omitempty"`
}

// Join asks for the first certificate.
type Join struct {
	Token string `json:"token"`
	Name  string `json:"name"`
	Key   []byte `json:"key"` // a SubjectPublicKeyInfo
}

// Welcome answers a Hello.
type Welcome struct {
	Error       string        `json:"error,omitempty"`
	Final       bool          `json:"final,omitempty"`       // a repeated Join would get the same Error
	Certificate []byte        `json:"certificate,omitempty"` // after Join and Renew
	Members     []Member      `json:"members,omitempty"`     // those that accept connectors
	Removals    []pki.Removal `json:"removals,omitempty"`    // of Hello.Members, and of the connector itself
	Connectors  int           `json:"connectors,omitempty"`  // how many the member knows

	ProbeEvery time.Duration `json:"probe_every,omitempty"` // the longest silence on the spare
	Duplicate  bool          `json:"duplicate,omitempty"`   // with Error: another running connector has this key
}

// Member is a node that accepts connectors.
type Member struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Direct  string `json:"direct"`  // its own host:port
	Address string `json:"address"` // that of its url, which can be a load balancer's
}

// Action is what a Request asks for.
type Action string

// The actions. Only ActionOpen, ActionCallBack, and ActionLogins have an Answer.
const (
	ActionOpen Action = "open" // connect to an upstream
	// ActionRedial asks for another spare in place of this one, without hurry. Its Welcome has news, or comes from a new
	// process.
	ActionRedial Action = "redial"
	// ActionHandshake begins TLS anew on the same socket, which an old process of the member gets. Its first message is
	// the next Request.
	ActionHandshake Action = "handshake"
	// ActionProbe asks for one byte of any value. The spare goes on waiting.
	ActionProbe Action = "probe"
	// ActionKeepAlive only shows that the member runs. The spare goes on waiting.
	ActionKeepAlive Action = "keep-alive"
	// ActionCallBack is ActionOpen on a new connection. The spare goes on waiting.
	ActionCallBack Action = "call-back"
	// ActionLogins asks about the processes of SSH logins. If the Answer has Tracked, one message for each of
	// Request.Logins follows it: see hostlogins.State.
	ActionLogins Action = "logins"
)

// Request uses a spare.
type Request struct {
	Action   Action        `json:"action"`
	ID       string        `json:"id,omitempty"`       // with ActionCallBack
	Upstream string        `json:"upstream,omitempty"` // a host:port, or the path of a Unix socket
	Server   string        `json:"server,omitempty"`   // from an earlier Answer: a cancel must reach the same one
	Timeout  time.Duration `json:"timeout,omitempty"`  // of the dial
	Pause    time.Duration `json:"pause,omitempty"`    // how long a peer may be out of reach
	// Database makes a FIN end the stream to the server in order. The member can then wait for a statement's end.
	Database bool `json:"database,omitempty"`
	// Passthrough makes a reset of the server end the stream to the member in order. The member can then tell it from
	// the loss of the connector. A database's client still notices a cut, because its answer is missing.
	Passthrough bool `json:"passthrough,omitempty"`
	// AwaitsClose says that the member keeps its socket until the connector closes, also after both streams are complete.
	// The connector then closes only when the server has everything, and takes each reset for the end of the session.
	AwaitsClose bool `json:"awaits_close,omitempty"`

	// Login asks the connector to track what sshd starts for this connection, under a label that names nobody.
	Login       string `json:"login,omitempty"`
	SpareShared bool   `json:"spare_shared,omitempty"` // the service's setting, with Login
	// Logins are for ActionLogins. Timeout is then how long to wait for their processes to exit.
	Logins []LoginQuery `json:"logins,omitempty"`
}

// LoginQuery asks about the login with a label.
type LoginQuery struct {
	Label    string `json:"label"`
	End      bool   `json:"end,omitempty"`      // kill its processes
	Gently   bool   `json:"gently,omitempty"`   // with End: send SIGTERM first
	Describe bool   `json:"describe,omitempty"` // list its processes
}

// Answer says whether the upstream was reached.
type Answer struct {
	Error   string `json:"error,omitempty"`
	Refused bool   `json:"refused,omitempty"` // with Error: nothing listens there
	Server  string `json:"server,omitempty"`  // the address to which the upstream's name has led
	Tracked bool   `json:"tracked,omitempty"` // the host tracks the processes of Request.Login or Request.Logins
}

// Send writes a message: its length in four bytes, and its JSON.
func Send(w io.Writer, message any) error {
	body, err := json.Marshal(message)
	if err != nil {
		return err
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
	return err
}

// Receive reads a message of at most limit bytes, and not a byte more.
func Receive(r io.Reader, limit uint32, into any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > limit {
		return fmt.Errorf("message is %d bytes: the limit is %d", size, limit)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}
