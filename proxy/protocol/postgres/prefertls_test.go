// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"crypto/tls"
	"io"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
	"github.com/curfew-proxy/curfew/proxy/protocol/wiretest"
)

var (
	canceller = &wire.Account{Name: "curfew", Password: "secret", AllowsMD5: true}
	noRule    = message('E', "C28000\x00Mno pg_hba.conf entry\x00\x00")
)

// scriptedServer hands out one connection after the other.
type scriptedServer struct {
	wire.Server
	policy wire.TLSPolicy
	conns  []*wiretest.Conn
	dials  int
}

func (s *scriptedServer) TLS() wire.TLSPolicy { return s.policy }

func (s *scriptedServer) Dial(context.Context) (wire.Conn, error) {
	if s.dials == len(s.conns) {
		return nil, io.ErrClosedPipe
	}
	s.dials++
	return s.conns[s.dials-1], nil
}

func TestOnlyTheServersRulesMakeALoginFallBack(t *testing.T) {
	withTLS := askTLS + "<TLS>" + startup
	for name, tc := range map[string]struct {
		client, server []string
		first, second  string // what each connection to the server gets
	}{
		"TLS":                         {turns(startup), turns("S", accepted), withTLS, ""},
		"no TLS":                      {turns(askTLS, startup), turns("N", accepted), askTLS + startup, ""},
		"hostnossl":                   {turns(startup), turns("S", noRule), withTLS, startup},
		"a new client":                {turns(startup), turns("S", message('v', "\x00\x03\x00\x00\x00\x00\x00\x00"), noRule), withTLS, startup},
		"a full server":               {turns(startup), turns("S", message('E', "C53300\x00Mfull\x00\x00")), withTLS, ""},
		"a client that asked for TLS": {turns(askTLS, startup), turns("S", noRule), withTLS, ""},
	} {
		first, second := &wiretest.Conn{In: tc.server}, &wiretest.Conn{In: turns(accepted)}
		server := &scriptedServer{conns: []*wiretest.Conn{first, second}}
		s := wiretest.Setup(&wiretest.Conn{In: tc.client}, nil, false)
		s.PreferTLS = true
		wiretest.ProxyOf(s).OnDial = func() (wire.Conn, error) { return server.Dial(t.Context()) }
		var admitted []wire.Conn
		wiretest.ProxyOf(s).OnAdmit = func(c wire.Conn) error {
			admitted = append(admitted, c)
			return nil
		}

		if _, err := new(Handler).Start(s); err != nil || first.Out != tc.first || second.Out != tc.second {
			t.Errorf("%s: %v; the server gets %q, and then %q", name, err, first.Out, second.Out)
		}
		if len(admitted) != 1 || admitted[0] != server.conns[server.dials-1] {
			t.Errorf("%s: the last connection isn't the only one admitted", name)
		}
	}
}

func TestCancelAsSendsAClearPasswordOnlyToACheckedServer(t *testing.T) {
	for name, tc := range map[string]struct {
		policy  wire.TLSPolicy
		backend wire.Backend
		sends   bool
	}{
		"by default":               {policy: wire.TLSPolicy{Prefer: true}},
		"upstream_tls was removed": {backend: wire.Backend{TLS: true}},
		"upstream_tls was added":   {policy: wire.TLSPolicy{Checked: &tls.Config{}}, sends: true},
	} {
		conn := &wiretest.Conn{In: turns("S", message('R', "\x00\x00\x00\x03"), accepted, message('Z', "I"))}
		w := sharedLogin{backend: tc.backend}
		err := w.open(t.Context(), &scriptedServer{policy: tc.policy, conns: []*wiretest.Conn{conn}}, canceller)

		if !strings.HasPrefix(conn.Out, askTLS+"<TLS>") || strings.Contains(conn.Out, canceller.Password) != tc.sends {
			t.Errorf("%s: %v; the server gets %q", name, err, conn.Out)
		}
	}
}

func TestCancelAsFallsBackIfItsRuleForbidsTLS(t *testing.T) {
	server := &scriptedServer{policy: wire.TLSPolicy{Prefer: true},
		conns: []*wiretest.Conn{{In: turns("S", noRule)}, {In: turns(accepted, message('Z', "I"))}}}
	if err := new(sharedLogin).open(t.Context(), server, canceller); err != nil {
		t.Error(err)
	}
}
