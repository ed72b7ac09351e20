// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"errors"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// userChange is the state of COM_CHANGE_USER, which is a login in the middle of a connection.
type userChange struct {
	changing           bool
	auth               auth
	collation          uint16
	toClient, toServer sequence
	failure            *reported // why the proxy finishes the exchange without the client; or nil
}

// wholePacket returns the body of the first packet in p, and a step that drops it. The body is nil if it is incomplete.
func wholePacket(p []byte) ([]byte, wire.Step) {
	switch {
	case len(p) >= headerSize && bodySize(p) > maxLogin:
		return nil, wire.Step{Err: errTooLong}
	case len(p) < headerSize, len(p) < headerSize+bodySize(p):
		return nil, wire.Step{}
	}
	return p[headerSize:][:bodySize(p)], wire.Step{Drop: headerSize + bodySize(p), Use: wire.Work}
}

func (t *tracker) beginChange(p []byte) wire.Step {
	body, s := wholePacket(p)
	if body == nil {
		return s
	}
	c, err := parseChangeUser(body, t.response.capabilities, t.collation)
	if t.hasAccount() && !t.relogin.keepsAccount(c.user) {
		err = deny(wire.FixedAccount)
	}
	if err == nil && !t.service.beginChange() {
		err = deny("too many user changes are in progress or were interrupted. Connect again.")
	}
	if refusal, ok := errors.AsType[*reported](err); ok {
		s.Reply = new(sequence(1)).frame(refusal.body(refusal.text))
		return s
	}
	t.changing, t.toClient, t.toServer, t.keepAlive = true, 1, 0, 0
	if t.hasAccount() {
		t.relogin.begin(&c)
		s.Drop = 0
		s.Wait = true
	}
	t.auth.begin(&c)
	c.capabilities |= clientPluginAuth // as in the login
	s.Send = t.toServer.frame(c.changeUser())
	return s
}

func (t *tracker) proofFromClient(p []byte) wire.Step {
	if !t.auth.asked {
		return wire.Step{Wait: true}
	}
	body, s := wholePacket(p)
	if body == nil {
		return s
	}
	t.toClient = sequence(p[3] + 1)
	var toServer, toClient []byte
	if t.failure == nil {
		toServer, toClient, s.Err = t.auth.fromClient(body)
		t.noteFailure(&s)
	}
	if t.failure != nil {
		toServer, t.auth.asked = t.auth.wrongProof(), false
	}
	s.Send, s.Reply = t.toServer.frame(toServer), t.toClient.frame(toClient)
	if t.auth.fetching {
		s.Drop, s.Wait = 0, true
	}
	return s
}

func (t *tracker) proofFromServer(p []byte) wire.Step {
	body, s := wholePacket(p)
	if body == nil {
		return s
	}
	t.toServer = sequence(p[3] + 1)
	toClient, done, err := t.auth.fromServer(body)
	if t.hasAccount() && !done { // the question is for the proxy
		s.Err = err
		return s
	}
	if s.Err = err; t.noteFailure(&s) {
		toClient = body // the client's answer will be replaced
	}
	if done {
		if t.failure != nil && body[0] == errPacket {
			toClient = t.failure.body(t.failure.text)
		}
		t.changing, t.failure = false, nil
		t.service.endChange(body[0] == okPacket || parseError(body).number == accessDenied.number)
	}
	if t.hasAccount() {
		s.Send = t.resultOfRelogin(toClient)
		return s
	}
	s.Send = t.toClient.frame(toClient)
	return s
}

// noteFailure moves an error that the client can read from s to t.failure, and reports whether there was one.
func (t *tracker) noteFailure(s *wire.Step) bool {
	failure, ok := errors.AsType[*reported](s.Err)
	if ok {
		t.failure, s.Err = failure, nil
	}
	return ok
}
