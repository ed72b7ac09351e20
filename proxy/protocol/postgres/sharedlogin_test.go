// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"errors"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

func rowOf(values ...string) string {
	body := []byte{0, byte(len(values))}
	for _, v := range values {
		body = append(append(body, 0, 0, 0, byte(len(v))), v...)
	}
	return message('D', string(body)) + message('Z', "I")
}

func TestCancelsAtOneServerShareALogin(t *testing.T) {
	backend := wire.Backend{Server: "::1 5432", Started: 0x10, Database: "shop"}
	conn := &wiretest.Conn{In: turns(accepted, message('Z', "I"), rowOf("7", "::1", "5432", "10", "20"),
		rowOf("first"), rowOf("second"))}
	server := &scriptedServer{conns: []*wiretest.Conn{conn}}

	var logins Logins
	users := map[string]*sharedLogin{
		"first":  logins.use(t.Context(), server, canceller, backend),
		"second": logins.use(t.Context(), server, canceller, backend),
	}
	for _, name := range []string{"first", "second"} {
		if rows, _, err := users[name].ask(t.Context(), "SELECT", 1); err != nil || rows[0][0] != name {
			t.Errorf("the %s cancel gets %q, %v", name, rows, err)
		}
		logins.release(users[name])
	}

	<-users["first"].ended
	if len(logins.open) > 0 {
		t.Error("the login outlasts its cancels")
	}
}

func TestAFailedLoginIsNotSharedWithLaterCancels(t *testing.T) {
	backend := wire.Backend{Server: "::1 5432", Started: 0x10, LoggedIn: 0x20}
	server := &scriptedServer{conns: []*wiretest.Conn{
		{In: turns(message('E', "C28P01\x00Mfailed\x00\x00"))},
		{In: turns(accepted, message('Z', "I"), rowOf("7", "::1", "5432", "30", "40"))},
	}}

	var logins Logins
	for _, want := range []error{wire.ErrPassword, errRestarted} {
		l := logins.use(t.Context(), server, canceller, backend)
		defer logins.release(l)

		if _, _, err := l.ask(t.Context(), "SELECT", 1); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
