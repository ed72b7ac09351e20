// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/xdg-go/scram"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// SCRAM's channel binding ties a login to one TLS connection, so that no proxy can relay it. A client with TLS that is
// not offered channel binding says so (the flag "y", RFC 5802, section 6), and a server with TLS then refuses it, too.
//
// So only a client without channel binding (the flag "n") can make SCRAM with such a server itself. All others have
// TLS to the proxy. They give it their password there, and the proxy makes SCRAM with the server.
const (
	scramPlain = "SCRAM-SHA-256"
	scramPlus  = "SCRAM-SHA-256-PLUS"

	// maxIterations limits the work that a server can ask for. Its default is 4,096.
	maxIterations = 1 << 20
)

// login is the start of a client's authentication at the server. The relay carries the rest.
type login struct {
	client, server wire.Conn
	serverTLS      *tls.ConnectionState // nil without TLS
	innerTLS       bool                 // the client has TLS inside its tunnel
	clientsTurn    bool                 // the client has a request to answer
	unadmitted     *wire.Setup          // set if begin must admit the connection
}

func (l *login) sendStartup(startup []byte) error {
	if _, err := l.server.Write(startup); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrServer, err)
	}
	return nil
}

// begin sends the client's StartupMessage, and takes part in the login if the server offers channel binding.
func (l *login) begin(startup []byte) error {
	open := l.sendStartup
	if l.unadmitted != nil {
		open = l.sendAndAdmit
	}
	if err := open(startup); err != nil {
		return err
	}

	offer, err := l.readOffer()
	if err != nil || offer == nil {
		return err
	}
	if l.serverTLS == nil || !slices.Contains(offer.AuthMechanisms, scramPlus) {
		l.clientsTurn = true
		return send(l.client, offer)
	}
	if !l.innerTLS { // such a client does not choose its settings for Curfew, and not all accept a second request
		offer.AuthMechanisms = slices.DeleteFunc(offer.AuthMechanisms, func(m string) bool { return m == scramPlus })
		var first pgproto3.SASLInitialResponse
		if err := exchange(l.client, offer, 'p', &first); err != nil {
			return err
		}
		if !bytes.HasPrefix(first.Data, []byte("y")) {
			return send(l.server, &first)
		}
	}
	var password pgproto3.PasswordMessage
	if err := exchange(l.client, &pgproto3.AuthenticationCleartextPassword{}, 'p', &password); err != nil {
		return err
	}
	err = l.authenticate(password.Password, true)
	if unread, _ := l.server.Peek(0); errors.Is(err, errOtherMessage) && unread[0] == 'E' {
		return nil // the relay carries the server's own error
	}
	return err
}

// readOffer returns the server's SASL mechanisms. It returns nil for any other answer, and leaves that unread.
func (l *login) readOffer() (*pgproto3.AuthenticationSASL, error) {
	b, err := peekMessage(l.server)
	if err == nil && b[0] == 'v' { // NegotiateProtocolVersion
		if _, err := l.client.Write(b); err != nil {
			return nil, err
		}
		l.server.Discard(len(b))
	}
	var offer pgproto3.AuthenticationSASL
	if err == nil {
		err = receive(l.server, 'R', &offer)
	}
	unread, _ := l.server.Peek(0)
	switch {
	case err == nil:
		return &offer, nil
	case errors.Is(err, errOtherMessage), bytes.HasPrefix(unread, []byte("E")): // also an error of protocol 2
		return nil, nil
	}
	return nil, fmt.Errorf("%w: %w", wire.ErrServer, err)
}

// authenticate makes SCRAM, with channel binding if bind is set, and checks that the server knows the password, too.
func (l *login) authenticate(password string, bind bool) error {
	client, err := scram.SHA256.NewClient("", password, "") // the server takes the user from the StartupMessage
	if err != nil {
		client, _ = scram.SHA256.NewClientUnprepped("", password, "") // as the server does where SASLprep fails
	}
	client = client.WithMinIterations(1)
	mechanism, talk := scramPlain, client.NewConversation()
	if bind {
		if binding, err := scram.NewTLSServerEndpointBinding(l.serverTLS); err == nil { // not defined for all certificates
			mechanism, talk = scramPlus, client.NewConversationWithChannelBinding(binding)
		}
	}
	first, err := talk.Step("")
	if err != nil {
		return fmt.Errorf("SCRAM: %w", err)
	}
	var challenge pgproto3.AuthenticationSASLContinue
	initial := &pgproto3.SASLInitialResponse{AuthMechanism: mechanism, Data: []byte(first)}
	if err := exchange(l.server, initial, 'R', &challenge); err != nil {
		return err
	}
	_, count, _ := strings.Cut(string(challenge.Data), ",i=")
	if n, err := strconv.Atoi(count); err != nil || n > maxIterations {
		return fmt.Errorf("SCRAM: the upstream asks for %.20q iterations; the limit is %d", count, maxIterations)
	}
	proof, err := talk.Step(string(challenge.Data))
	if err != nil {
		return fmt.Errorf("SCRAM: %w", err)
	}
	var final pgproto3.AuthenticationSASLFinal
	if err := exchange(l.server, &pgproto3.SASLResponse{Data: []byte(proof)}, 'R', &final); err != nil {
		return err
	}
	if _, err := talk.Step(string(final.Data)); err != nil {
		return fmt.Errorf("SCRAM: %w", err)
	}
	return nil
}

// exchange sends a message, and receives the reply.
func exchange(s wire.Stream, m pgproto3.Message, replyType byte, reply pgproto3.Message) error {
	if err := send(s, m); err != nil {
		return err
	}
	return receive(s, replyType, reply)
}
