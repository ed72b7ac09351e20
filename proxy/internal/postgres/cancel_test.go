// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"errors"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/internal/wire"
	"github.com/curfew-proxy/curfew/proxy/internal/wiretest"
)

// The pooler's next client would hang. The server is nil, so any use of it fails the test.
func TestAPoolerGetsNoCancelInTheMiddleOfACopy(t *testing.T) {
	c := cancellation{backend: wire.Backend{Pooled: true, Key: make([]byte, minKey)}, incomplete: true}
	if stopped, err := c.stop(t.Context(), nil); stopped != 1 || err != nil {
		t.Errorf("%d stopped: %v", stopped, err)
	}
}

func TestLoginOfCancelAs(t *testing.T) {
	ok := message('R', "\x00\x00\x00\x00")
	for name, c := range map[string]struct {
		server, sends      string
		noLogin, passwords bool
	}{
		"MD5": {server: message('R', "\x00\x00\x00\x05salt") + ok + message('Z', "I"),
			sends: "md503550f2fef067989673b99f31ce5a050"},
		"a wrong password": {server: message('E', "C28P01\x00Mfailed\x00\x00"), passwords: true},
		"no rule":          {server: message('E', "C28000\x00Mno pg_hba.conf entry\x00\x00"), noLogin: true},
		"no CONNECT":       {server: ok + message('E', "C42501\x00Mdenied\x00\x00"), noLogin: true},
		"a full server":    {server: message('E', "C53300\x00Mfull\x00\x00")},
	} {
		server := &wiretest.Conn{In: []string{c.server}}
		w := witness{server: server}
		err := afterRefusal(w.backend, w.logIn(&wire.Account{Name: "curfew", Password: "secret", AllowsMD5: true}))

		if errors.Is(err, wire.ErrNoLogin) != c.noLogin || errors.Is(err, wire.ErrPassword) != c.passwords {
			t.Errorf("%s: %v", name, err)
		}
		if !strings.Contains(server.Out, c.sends) {
			t.Errorf("%s: the server gets %q", name, server.Out)
		}
	}
}
