// SPDX-License-Identifier: Apache-2.0

//go:build linux

package saml

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// staffAreAdmins gives roles to alice of startSAML, but not to bob.
const staffAreAdmins = `admins: [{allow: '"staff" in identity.groups', roles: [view, kill]}]` + "\n"

// A session from a SAML provider can do the same as one from an OpenID provider.
func TestSAMLSession(t *testing.T) {
	t.Parallel()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	_, yaml := startSAML(t, gateway, nil, nil)
	cfg := harness.Config{Gateway: gateway, Extra: yaml + staffAreAdmins, Services: fmt.Sprintf(`  - {name: echo, upstream: %q, allow: 'true'}
  - {name: recent, upstream: %[1]q, allow: 'true', require: {max_age: 15m, acr: ['urn:oasis:names:tc:SAML:2.0:ac:classes:Password']}}
  - {name: strong, upstream: %[1]q, allow: 'true', require: {acr: ['urn:mfa']}}
`, peers.StartEcho(t))}
	alice := sso.NewUser(t, harness.Start(t, cfg), "alice")
	if r := alice.Curfew(t, "login", "--device", "--accept-new", gateway); r.Code != 1 || !strings.Contains(r.Stderr, "staff doesn't support device code sign-in") {
		t.Errorf("login with a code: %+v", r)
	}
	alice.MustLogin(t)
	alice.KeepBrowser()
	t.Run("deadline", func(t *testing.T) { testSAMLDeadline(t, alice) })
	t.Run("require", func(t *testing.T) { testSAMLRequire(t, alice) })
	t.Run("kill and audit", func(t *testing.T) { testSAMLKill(t, alice) })
	t.Run("reload", func(t *testing.T) { testSAMLReload(t, alice, cfg) })
}

// SessionNotOnOrAfter is the deadline of a session, and of its extension.
func testSAMLDeadline(t *testing.T, alice *sso.User) {
	check := func(r harness.Result) {
		t.Helper()
		s := harness.Decode[api.Session](t, r)
		if lasts := s.Deadline.Sub(s.Identity.AuthTime); lasts.Round(time.Minute) != simplesaml.SessionDuration {
			t.Errorf("the session ends %v after the authentication, want %v", lasts, simplesaml.SessionDuration)
		}
	}
	check(alice.Login(t, "-o", "json"))
	check(alice.SignIn(t, "extend", "--no-browser", "-o", "json"))
}

// With max_age the provider asks for the password again. SimpleSAMLphp ignores a request for another context, and the agent notices that.
func testSAMLRequire(t *testing.T, alice *sso.User) {
	before := alice.Browser.Passwords
	if r := alice.SignIn(t, "extend", "--no-browser"); r.Code != 0 || alice.Browser.Passwords != before+1 { // keeps what "recent" requires
		t.Errorf("extend: %+v; %d passwords entered", r, alice.Browser.Passwords-before)
	}
	if _, err := alice.DialService(t, "recent", "ping"); err != nil {
		t.Error(err)
	}
	if r := alice.Login(t, "--service", "strong"); r.Code == 0 || !strings.Contains(r.Stderr, "not the way strong requires") {
		t.Errorf("login for another context: %+v", r)
	}
	if _, err := alice.DialService(t, "strong", "ping"); !probe.IsEnd(t, err) {
		t.Error("the service accepts a session without its context")
	}
}

// Groups give roles. A kill cuts the connection, and the audit trail names both users.
func testSAMLKill(t *testing.T, alice *sso.User) {
	agent := alice.Agent
	bob := sso.SignedIn(t, agent, "bob")
	open := kit.Must(bob.DialService(t, "echo", "before"))(t)
	if r := bob.Curfew(t, "kill", "--agent", agent.Gateway, "--subject", "alice"); !strings.Contains(r.Stderr, "isn't allowed to administer") {
		t.Errorf("kill without a role: %+v", r)
	}
	if r := alice.Curfew(t, "kill", "--agent", agent.Gateway, "--subject", "bob", "--reason", "laptop stolen"); r.Code != 0 {
		t.Fatalf("kill: %+v", r)
	}
	if !probe.IsCut(t, open) {
		t.Error("the connection works after the kill")
	}
	found := agent.MustCurfew(t, "audit", "--subject", "bob").Stdout
	for _, want := range []string{"sign-in", "connection", "alice", "killed: laptop stolen"} {
		if !strings.Contains(found, want) {
			t.Errorf("the audit trail does not say %q:\n%s", want, found)
		}
	}
}

// A reload keeps the sessions of a changed provider, and ends those of a removed one. Operators see why a provider is not ready.
func testSAMLReload(t *testing.T, alice *sso.User, cfg harness.Config) {
	reload := func(replacements ...string) {
		cfg.Extra = strings.NewReplacer(replacements...).Replace(cfg.Extra)
		alice.Agent.Configure(t, cfg)
		alice.Agent.Reload(t)
	}
	open := kit.Must(alice.DialService(t, "echo", "before"))(t)
	reload("type: saml", "type: saml, signed_assertions: true")
	if err := probe.Exchange(open, "after"); err != nil {
		t.Errorf("a changed setting ended a connection: %v", err)
	}
	reload("name: staff", "name: other", "metadata.php", "missing.php")
	probe.MustEnd(t, open)
	if r := alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "removed from the configuration") {
		t.Errorf("status: %+v", r)
	}
	for _, command := range []string{"status", "doctor"} {
		sso.WaitForText(t, "missing.php responded with 404", func() harness.Result { return alice.Agent.Curfew(t, command) })
	}
}
