// SPDX-License-Identifier: Apache-2.0

package mongodb

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/xdg-go/scram"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

const (
	// maxResponse is the largest document that a server sends, with room for the rest of the message.
	maxResponse = 17 << 20
	// maxIterations limits the CPU time that a server can demand for a login. The default is 15,000.
	maxIterations = 1_000_000

	unauthorized         = 13
	authenticationFailed = 18
)

// serverError is a response that reports a failure.
type serverError struct {
	code int64
	text string
}

func (e *serverError) Error() string { return fmt.Sprintf("error %d: %.200q", e.code, e.text) }

// namePrivilege replaces a refusal, which only quotes the command, with the privilege that the command needs.
func namePrivilege(err error, privilege string) error {
	if refusal, ok := errors.AsType[*serverError](err); ok && refusal.code == unauthorized {
		return fmt.Errorf("the user in cancel_as lacks the %s privilege on the cluster", privilege)
	}
	return err
}

// call runs a command on the agent's own connection.
func call(server wire.Conn, command *bsoncore.DocumentBuilder) (bsoncore.Document, error) {
	if _, err := server.Write(newRequest(command)); err != nil {
		return nil, err
	}
	return receive(server)
}

func receive(server wire.Conn) (bsoncore.Document, error) {
	p, err := server.Peek(prefixSize)
	if err != nil {
		return nil, err
	}
	size := message(p).size()
	if size <= prefixSize || size > maxResponse {
		return nil, fmt.Errorf("the server sent a message with the invalid size %d", size)
	}

	p, err = server.Peek(size)
	if err != nil {
		return nil, err
	}
	body := slices.Clone(message(p[:size]).body())
	server.Discard(size)

	if numberAt(body, "ok") != 1 {
		return nil, &serverError{numberAt(body, "code"), stringAt(body, "errmsg")}
	}
	return body, nil
}

// logIn authenticates with SCRAM-SHA-256, which also checks that the server knows the password.
func logIn(server wire.Conn, a *wire.Account) error {
	client, err := scram.SHA256.NewClient(a.Name, a.Password, "")
	if err != nil {
		return errors.New("the name or password has characters that SCRAM forbids") // err would quote the password
	}

	talk := client.NewConversation()
	options := newDocument().AppendBoolean("skipEmptyExchange", true).Build()
	command := newDocument().AppendInt32("saslStart", 1).AppendString("mechanism", "SCRAM-SHA-256").
		AppendDocument("options", options)

	for challenge := ""; ; {
		proof, err := talk.Step(challenge)
		if err != nil || talk.Done() {
			return err
		}

		response, err := call(server, command.AppendBinary("payload", 0, []byte(proof)))
		if refusal, ok := errors.AsType[*serverError](err); ok && refusal.code == authenticationFailed {
			return wire.ErrPassword
		} else if err != nil {
			return err
		}

		_, payload, _ := lookup(response, "payload").BinaryOK()
		challenge = string(payload)
		if _, count, found := strings.Cut(challenge, ",i="); found {
			if n, err := strconv.Atoi(count); err != nil || n > maxIterations {
				return fmt.Errorf("the server asks for %.20q iterations; the limit is %d", count, maxIterations)
			}
		}
		command = newDocument().AppendInt32("saslContinue", 1).
			AppendInt32("conversationId", int32(numberAt(response, "conversationId")))
	}
}
