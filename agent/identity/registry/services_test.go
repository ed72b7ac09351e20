// SPDX-License-Identifier: Apache-2.0

//go:build linux

package registry

import (
	"net/netip"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Users see the services that they may use, and those that they could use after a stronger sign-in, with what is missing.
func TestServicesThatAskForMore(t *testing.T) {
	require := session.Requirement{ACR: []string{"mfa"}, MaxAge: 15 * time.Minute}
	policy := authz.NewAuthorizer(authz.AuthorizerConfig{Clock: hostclock.Clock{}, Agent: authz.NoAgent{}})
	use, err := policy.Prepare(authz.Policy{Rules: map[string]authz.Rule{"db": {Allow: `true`}, "vault": {Allow: `true`, Require: require}, "safe": {Allow: `false`, Require: require}}})
	if err != nil {
		t.Fatal(err)
	}
	use()
	r := New(Config{Policy: policy, Settings: func() Settings {
		return Settings{Services: []api.Service{{Name: "db"}, {Name: "vault", Require: api.RequireOf(require)}, {Name: "safe"}}}
	}})
	for _, tc := range []struct {
		who     session.Identity
		missing bool
	}{
		{session.Identity{}, true},
		{session.Identity{ACR: "mfa"}, true},
		{session.Identity{ACR: "mfa", AuthTime: time.Now()}, false},
	} {
		list := r.ServicesFor(session.Session{Identity: tc.who}, netip.AddrPort{})
		if len(list) != 2 || list[0].Name != "db" || list[0].Require != nil || list[0].Missing != "" {
			t.Fatalf("%+v: %+v", tc.who, list)
		}
		if v := list[1]; v.Name != "vault" || (v.Missing != "") != tc.missing || v.Require == nil || v.Require.MaxAge.Duration() != 15*time.Minute {
			t.Errorf("%+v: %+v", tc.who, v)
		}
	}
}
