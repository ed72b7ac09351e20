// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"bytes"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// The server must show who uses a shared account. If it has the account's certificate, pg_stat_ssl does that, and the
// client's application_name stays as it is. With a password, or behind a pooler, only that name can carry the holder.

// maxName is the longest application_name, in bytes. The server cuts a longer one, and sends a notice.
const maxName = 63

// nameWithHolder returns an application_name that begins with the holder.
func nameWithHolder(holder, name string) string {
	name = strings.TrimSpace(holder + " " + name)
	if len(name) <= maxName {
		return name
	}

	end := maxName
	for end > len(holder) && !utf8.RuneStart(name[end]) {
		end--
	}
	return name[:end]
}

// accountLogin is a login whose answers the client has not got yet.
type accountLogin struct {
	server      wire.Conn
	backend     *wire.Backend
	negotiation bytes.Buffer // NegotiateProtocolVersion, or nothing
	welcome     []byte
	failed      bool // welcome ends with an error
	direct      bool // the server has the certificate
}

// logInVisibly logs in so that the server shows the holder. Only a login shows whether the certificate reaches the
// server. So it expects what the service's last login has found, and logs in once more if that was wrong.
func (h *Handler) logInVisibly(s *wire.Setup, a *wire.Account, m startupFields) (*accountLogin, error) {
	if a.Certificate == nil {
		return dialAndLogIn(s, a, m, true)
	}

	expected := h.Indirect != nil && h.Indirect.Load()
	l, err := dialAndLogIn(s, a, m, expected)
	if err != nil || l.failed {
		return l, err
	}
	indirect := !l.direct
	if indirect == expected {
		return l, nil
	}

	if h.Indirect != nil {
		h.Indirect.Store(indirect)
	}
	logOut(l.server)

	l, err = dialAndLogIn(s, a, m, indirect)
	if err != nil || l.failed || indirect || l.direct {
		return l, err
	}

	// One address leads to both kinds of upstream.
	logOut(l.server)
	return dialAndLogIn(s, a, m, true)
}

func dialAndLogIn(s *wire.Setup, a *wire.Account, m startupFields, nameHolder bool) (l *accountLogin, err error) {
	l = &accountLogin{}
	if l.server, err = s.Dial(); err != nil {
		return nil, err
	}
	_ = l.server.SetDeadline(time.Now().Add(s.Timeout))

	shown := *a
	if !nameHolder {
		shown.Holder = ""
	}
	if err := logInAs(&shown, m, l.server, s.ServerTLS, &l.negotiation); err != nil {
		return nil, err
	}

	backend, login, err := identify(l.server, a, m)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", wire.ErrServer, err)
	}
	l.backend = backend
	l.welcome = login.raw
	l.failed = login.err != nil

	// A connection for physical replication answers no query. The server chooses synchronous standbys by their names.
	replicates := m.parameters["replication"] != "" && backend.Pooled && login.pid <= maxPID
	l.direct = backend.Direct || replicates
	return l, nil
}
