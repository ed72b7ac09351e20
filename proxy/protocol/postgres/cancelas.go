// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"bytes"
	"fmt"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// trace is begin for a service with cancel_as. It follows the user's own login to its end, and tells the tracker which
// backend has answered. Behind a pooler, only application_name can show that, so the holder is put before it.
//
// A login that it cannot follow goes on as without cancel_as.
func (l *login) trace(t *tracker, startup []byte, holder string) error {
	m, err := parseStartup(startup)
	if err != nil || m.parameters["replication"] != "" { // the server chooses synchronous standbys by their names
		return l.begin(startup)
	}

	user := &wire.Account{Name: m.parameters["user"], Holder: holder}
	var named bytes.Buffer
	if err := m.sendAs(user, &named); err != nil {
		return err
	}
	if err := l.begin(named.Bytes()); err != nil {
		return err
	}
	if accepted, err := l.relayAuthentication(); !accepted {
		return err
	}

	backend, welcome, err := identify(l.server, user, m)
	if err != nil {
		return fmt.Errorf("%w: %w", wire.ErrServer, err)
	}
	backend.Login = false
	backend.User = user.Name
	backend.UncheckedTLS = l.serverTLS != nil && !t.serverTLS

	t.account = backend
	t.FromServer(welcome.raw)
	_, err = l.client.Write(welcome.raw)
	return err
}

// relayAuthentication passes on requests and answers up to AuthenticationOk, which stays unread. It also stops before
// an error, and before a method such as GSS, whose messages do not say whose turn it is.
func (l *login) relayAuthentication() (accepted bool, err error) {
	for range maxLoginSteps {
		if l.clientsTurn {
			answer, err := peekMessage(l.client)
			if err != nil || answer[0] != loggingIn {
				return false, err
			}
			if err := passOn(answer, l.client, l.server); err != nil {
				return false, err
			}
		}

		if first, _ := l.server.Peek(0); bytes.HasPrefix(first, []byte("E")) { // also an error of protocol 2
			return false, nil
		}
		request, err := peekMessage(l.server)
		if err != nil {
			return false, fmt.Errorf("%w: %w", wire.ErrServer, err)
		}

		switch methodOf(request) {
		case pgproto3.AuthTypeOk:
			return true, nil
		case pgproto3.AuthTypeCleartextPassword, pgproto3.AuthTypeMD5Password, pgproto3.AuthTypeSASLContinue:
			l.clientsTurn = true
		case pgproto3.AuthTypeSASLFinal:
			l.clientsTurn = false
		default:
			return false, nil
		}
		if err := passOn(request, l.server, l.client); err != nil {
			return false, err
		}
	}
	return false, nil
}

// passOn sends a message that is unread.
func passOn(message []byte, from, to wire.Conn) error {
	defer from.Discard(len(message))
	_, err := to.Write(message)
	return err
}
