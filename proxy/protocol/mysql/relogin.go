// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"fmt"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// Drivers send COM_CHANGE_USER with the same user to reset a pooled connection, or to change its database. With an
// account, the proxy sends a command of its own, and answers the server's questions. The client sees only the result.
//
// A tracker can send to the server only when it is offered bytes of the client. So the client's packet stays unread
// until the exchange is over, and the relay offers it again after each packet of the server.

// relogin has what the proxy needs to log in to the account of a connection again.
type relogin struct {
	account, holder string
	askedAs         string        // the client's user name at the first login
	password        func() string // nil with a certificate
	attributes      bool          // the server expects connection attributes

	pending bool // the client's packet is still unread
	fastOK  bool // the client waits for fastAuthOK before the OK
}

func newRelogin(a *wire.Account, askedAs string, offered capabilities) *relogin {
	return &relogin{account: a.Name, holder: a.Holder, askedAs: askedAs, password: a.PresentPassword,
		attributes: offered.has(clientConnectAttrs)}
}

// keepsAccount reports whether a user name leads to the account of the connection. R may be nil.
func (r *relogin) keepsAccount(user string) bool {
	return r != nil && (user == r.account || user == r.askedAs)
}

// begin replaces the client's user and proof by the account.
func (r *relogin) begin(c *credentials) {
	r.pending = true
	r.fastOK = c.awaitsFastOK()

	c.user = r.account
	c.plugin = noPlugin
	c.proof = nil
	c.attributes = withHolder(c.attributes, r.holder)
	if r.attributes {
		c.capabilities |= clientConnectAttrs
	}
}

// continueRelogin answers the server's question, if there is one. After the exchange, it drops the client's packet.
func (t *tracker) continueRelogin(p []byte) wire.Step {
	if !t.changing {
		t.relogin.pending = false
		_, drop := wholePacket(p)
		return drop
	}
	if !t.auth.asked {
		return wire.Step{Wait: true}
	}

	password := ""
	if t.relogin.password != nil {
		password = t.relogin.password()
	}
	proof, err := t.auth.proofOf(password)
	if err != nil {
		return wire.Step{Err: fmt.Errorf("the server requires %w", err)}
	}

	proof, _, err = t.auth.fromClient(proof)
	return wire.Step{Send: t.toServer.frame(proof), Wait: true, Err: err}
}

// resultOfRelogin returns the packets that the client gets for the server's OK or error.
func (t *tracker) resultOfRelogin(result []byte) (packets []byte) {
	if t.relogin.fastOK && result[0] == okPacket {
		packets = t.toClient.frame(fastAuthOK)
	}
	return append(packets, t.toClient.frame(result)...)
}
