// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// Anybody can have Carol's address at Entra ID. It passes no rule, and gets no grant.
func TestDoubtedAddressGetsNoGrant(t *testing.T) {
	t.Parallel()
	const address = "carol@example.com"
	d, guest := deployWith(t, func(o *oidc.Options) { o.Users["alice"] = oidc.Claims{"email": address} },
		", profile: entra", "grants: [{name: prod, max: 1h}]")
	rule := `"prod" in grants || identity.email == "` + address + `"`
	d.Config.Services = strings.Replace(d.Config.Services, "true", rule, 1)
	d.Agent.Configure(t, d.Config)
	d.Agent.MustCurfew(t, "reload")
	guest.MustLogin(t)
	grant := func(who string) harness.Result { return d.Agent.Curfew(t, "grant", who, "prod", "--reason", "test") }

	if r := guest.Curfew(t, "connect", "echo", "--", "true"); !strings.Contains(r.Stderr, "curfew grant alice prod") {
		t.Errorf("the refusal does not name the subject: %+v", r)
	}
	if r := grant(address); r.Code == 0 || !strings.Contains(r.Stderr, "anyone could have chosen") {
		t.Errorf("a grant to the address: %+v", r)
	}
	if r := grant("alice"); r.Code != 0 {
		t.Fatalf("a grant to the subject: %+v", r)
	}
	sso.WaitForText(t, "ran", func() harness.Result { return guest.Curfew(t, "connect", "echo", "--", "echo", "ran") })

	d.Reconfigure(t, "client_id:", "trust_unverified_email: true, client_id:")
	sso.NewUser(t, d.Agent, "alice").MustLogin(t)
	if r := grant(address); r.Code != 0 {
		t.Errorf("a grant to the trusted address: %+v", r)
	}
}
