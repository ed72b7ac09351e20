// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"crypto/fips140"
	"crypto/md5"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// startAs is Start for a service with accounts. It reads the StartupMessage before it dials, because the certificate
// names the account. The client sees no request for a password.
func (h *Handler) startAs(s *wire.Setup) (wire.Tracker, error) {
	m, err := h.readStartup(s.Client)
	if _, cancel := errors.AsType[*CancelRequest](err); cancel {
		return nil, admitForCancel(s, err)
	}
	if err != nil {
		return nil, err
	}
	a, err := s.Account(m.parameters["user"])
	if err != nil {
		return nil, err
	}
	l, err := h.logInVisibly(s, a, m)
	if err != nil {
		return nil, err
	}
	if err := s.Admit(l.server); err != nil {
		return nil, err
	}

	t := h.newTracker(s.ServerTLS)
	t.account = l.backend
	if s.Holder != "" {
		t.account.User = a.Name
	}
	t.FromServer(l.welcome)
	_ = s.Client.SetDeadline(time.Now().Add(startupTimeout))
	_, err = s.Client.Write(append(l.negotiation.Bytes(), l.welcome...))
	return t, err
}

// admitForCancel returns request after the client was admitted. It may then name a connection at another node.
func admitForCancel(s *wire.Setup, request error) error {
	server, err := s.Dial()
	if err == nil {
		err = s.Admit(server)
	}
	if err != nil {
		return err
	}
	return request
}

// startupFields are those of a StartupMessage. The proxy encodes them anew, so that the server reads the same.
type startupFields struct {
	version    uint32
	parameters map[string]string
}

func (h *Handler) readStartup(client wire.Conn) (startupFields, error) {
	_ = client.SetDeadline(time.Now().Add(startupTimeout))
	first, err := h.next(client, false)
	if err == nil && first.kind != startupMessage {
		first, err = h.answerTLS(client, first, true)
	}
	if err != nil {
		return startupFields{}, err
	}
	h.started = true
	b, err := take(client, first.size)
	if err != nil {
		return startupFields{}, err
	}
	return parseStartup(b)
}

// parseStartup takes any minor version of protocol 3, which pgproto3 does not.
func parseStartup(b []byte) (startupFields, error) {
	m := startupFields{binary.BigEndian.Uint32(b[4:]), map[string]string{}}
	list, ends := strings.CutSuffix(string(b[requestSize:]), "\x00\x00")
	texts := strings.Split(list, "\x00")
	if m.version>>16 != 3 || !ends || len(texts)%2 != 0 {
		return m, errProtocol
	}
	for pair := range slices.Chunk(texts, 2) {
		name := pair[0]
		if _, twice := m.parameters[name]; twice && name == "user" { // the server would take the last
			return m, &wire.AccountError{Message: "the client specified two users", Hint: "Specify one account."}
		}
		if name == "" {
			return m, errProtocol
		}
		m.parameters[name] = pair[1]
	}
	return m, nil
}

// sendAs sends the message with an account in place of the client's user. The account's holder, if it has one, comes
// before the client's application_name.
func (m startupFields) sendAs(a *wire.Account, server io.Writer) error {
	parameters := map[string]string{}
	maps.Copy(parameters, m.parameters)
	parameters["user"] = a.Name
	if a.Holder != "" {
		parameters["application_name"] = nameWithHolder(a.Holder, m.parameters["application_name"])
	}
	return send(server, &pgproto3.StartupMessage{ProtocolVersion: m.version, Parameters: parameters})
}

// maxLoginSteps is more than the messages of any login that the proxy takes part in.
const maxLoginSteps = 8

// logInAs logs in on a new connection. It leaves the server's last message unread: AuthenticationOk, or an error that
// is not about the login.
func logInAs(a *wire.Account, m startupFields, server wire.Conn, withTLS bool, client io.Writer) (err error) {
	l := &login{server: server}
	if withTLS {
		server.Present(func() *tls.Certificate { return a.Certificate })
		if l.serverTLS, err = requireTLS(server); err != nil {
			return err
		}
	}
	if err := m.sendAs(a, server); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrServer, err)
	}
	for range maxLoginSteps {
		b, err := peekMessage(server)
		switch {
		case err != nil:
			return fmt.Errorf("%w: %w", wire.ErrServer, err)
		case b[0] == 'E':
			return refusal(a, b)
		case b[0] == 'v': // NegotiateProtocolVersion
			_, err = client.Write(b)
			server.Discard(len(b))
		case methodOf(b) == pgproto3.AuthTypeOk:
			return nil
		default:
			err = l.answerAs(a, b)
		}
		if err != nil && !errors.Is(err, errOtherMessage) { // the next step reads that
			return err
		}
	}
	return fmt.Errorf("%w: the login has too many steps", wire.ErrServer)
}

// methodOf returns the method of an authentication request, or -1 for another message.
func methodOf(message []byte) int {
	if message[0] != 'R' || len(message) < headerSize+4 {
		return -1
	}
	return int(binary.BigEndian.Uint32(message[headerSize:]))
}

// answerAs answers an authentication request, which is unread.
func (l *login) answerAs(a *wire.Account, request []byte) error {
	switch method := methodOf(request); {
	case method < 0:
		return fmt.Errorf("%w: %w", wire.ErrServer, errProtocol)
	case a.Certificate != nil:
		return a.RefusedMethod("a password instead of a certificate")
	case method == pgproto3.AuthTypeSASL:
		var offer pgproto3.AuthenticationSASL
		if err := receive(l.server, 'R', &offer); err != nil {
			return err
		}
		return l.authenticate(a.Password, l.serverTLS != nil && slices.Contains(offer.AuthMechanisms, scramPlus))
	case method == pgproto3.AuthTypeCleartextPassword && l.serverTLS != nil: // the tokens of clouds need that
		l.server.Discard(len(request))
		return send(l.server, &pgproto3.PasswordMessage{Password: a.Password})
	case method == pgproto3.AuthTypeCleartextPassword:
		return a.RefusedMethod("a cleartext password, which requires upstream_tls")
	case method == pgproto3.AuthTypeMD5Password && fips140.Enforced():
		return a.RefusedMethod("MD5, which GODEBUG=fips140=only forbids; the password must be stored for SCRAM")
	case method == pgproto3.AuthTypeMD5Password && a.AllowsMD5:
		salted := fmt.Appendf(nil, "%x%s", md5.Sum([]byte(a.Password+a.Name)), request[headerSize+4:])
		l.server.Discard(len(request))
		return send(l.server, &pgproto3.PasswordMessage{Password: fmt.Sprintf("md5%x", md5.Sum(salted))})
	case method == pgproto3.AuthTypeMD5Password:
		return a.RefusedMethod("MD5, but the password must be stored for SCRAM")
	default:
		return a.RefusedMethod(fmt.Sprint("the unknown method ", method))
	}
}

// passedOn has the classes of errors that clients act on: an unknown database, a full server, one that starts or stops.
var passedOn = []string{"3D", "53", "57"}

// poolerLacksDatabase recognizes PgBouncer's error for an unknown database, which has no code of its own. It comes
// after a successful login.
func poolerLacksDatabase(e *pgproto3.ErrorResponse) bool {
	return strings.HasPrefix(e.Message, "no such database: ")
}

// poolerRejects recognizes PgBouncer's error for a rule with reject. The printed rules give it for each database that
// they do not list, so a user's typo is enough.
func poolerRejects(e *pgproto3.ErrorResponse) bool { return e.Message == "login rejected" }

// refusal returns the error for an ErrorResponse in a login, or nil if the client should get it as it is.
func refusal(a *wire.Account, message []byte) error {
	var e pgproto3.ErrorResponse
	if err := e.Decode(message[headerSize:]); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrServer, err)
	}
	inClass := func(class string) bool { return strings.HasPrefix(e.Code, class) }
	ownChoice := poolerLacksDatabase(&e) || poolerRejects(&e) ||
		strings.HasPrefix(e.Message, "unsupported startup parameter") ||
		strings.Contains(e.Message, "replication connection") // pg_hba.conf has lines of its own for that
	if ownChoice || slices.ContainsFunc(passedOn, inClass) {
		return nil
	}
	return a.Refused(e.Message)
}
