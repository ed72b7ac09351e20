// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"net/url"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// editLinks makes a user change the request to the provider in the address bar.
func editLinks(u *sso.User, edit func(query url.Values)) {
	u.Visit = func(t testing.TB, link string) {
		isRequest := func(to *url.URL) bool { return to.Query().Has("client_id") }
		browser := oidc.NewBrowser(u.Name, u.Agent.Roots(t))

		page, err := browser.Walk(t.Context(), link, isRequest)
		for err == nil && isRequest(page.URL) { // the agent can ask twice
			query := page.URL.Query()
			edit(query)
			page.URL.RawQuery = query.Encode()

			edited := page.URL.String()
			page, err = browser.Walk(t.Context(), edited, func(to *url.URL) bool { return isRequest(to) && to.String() != edited })
		}
		kit.Check(t, err)
	}
}

func withoutScope(scope string) func(url.Values) {
	return func(query url.Values) {
		rest := strings.Fields(strings.ReplaceAll(query.Get("scope"), scope, ""))
		query.Set("scope", strings.Join(rest, " "))
	}
}

func TestASessionWithoutItsRefreshTokenEnds(t *testing.T) {
	t.Parallel()
	d, _ := deployWith(t, func(*oidc.Options) {}, ", revalidate: {every: 1s, grace: 3s}", "")
	optOut := func(name string) *sso.User {
		u := sso.NewUser(t, d.Agent, name)
		editLinks(u, withoutScope("offline_access"))
		u.MustLogin(t)
		return u
	}
	mustEnd := func(u *sso.User) {
		t.Helper()
		sso.MustAudit(t, d.Agent, "end", u.Name+`.*not-revalidated`)
	}

	// Nothing shows yet that this provider issues refresh tokens.
	alice := optOut("alice")
	sso.WaitForText(t, "1 session is not being revalidated", func() harness.Result { return d.Agent.Curfew(t, "status") })

	bob := sso.SignedIn(t, d.Agent, "bob")
	mustEnd(alice)

	// The agent remembers that without any session that has a token.
	bob.MustCurfew(t, "logout")
	d.Agent.Stop(t)
	d.Agent.Run(t)
	mustEnd(optOut("carol"))
}

func TestAnEditedLinkGetsPastNoRule(t *testing.T) {
	t.Parallel()
	d, carol := deployWith(t, func(*oidc.Options) {}, "", "")
	d.Config.Services = strings.Replace(d.Config.Services, "true", `identity.email != "carol@example.com"`, 1)
	d.Agent.Configure(t, d.Config)
	d.Agent.MustCurfew(t, "reload")

	carol.Name = "carol"
	editLinks(carol, withoutScope("email"))
	carol.MustLogin(t)
	if r := carol.Curfew(t, "connect", "echo", "--", "true"); r.Code == 0 {
		t.Errorf("without her address, she passes the rule that excludes it: %+v", r)
	}

	bob := sso.NewUser(t, d.Agent, "bob")
	editLinks(bob, func(query url.Values) { query.Del("nonce") })
	if r := bob.Login(t); r.Code == 0 {
		t.Errorf("a sign-in without a nonce: %+v", r)
	}
}

func TestASignInWithoutAGrantedScopeIsRefused(t *testing.T) {
	t.Parallel()
	d, _ := deployWith(t, func(*oidc.Options) {}, "", "")
	sso.SignedIn(t, d.Agent, "bob").MustCurfew(t, "logout")
	d.Agent.Stop(t)
	d.Agent.Run(t)

	alice := sso.NewUser(t, d.Agent, "alice")
	editLinks(alice, withoutScope("email"))
	r := alice.Login(t)
	if r.Code == 0 || !strings.Contains(r.Stderr, `lacks the scope "email"`) ||
		!strings.Contains(r.Stderr, "remove it from the provider's scopes setting") {
		t.Errorf("want a refusal with its cause and remedy: %+v", r)
	}
	d.Agent.WaitLog(t, "sign in again without editing the link")

	sso.SignedIn(t, d.Agent, "alice")
}

// A user can also remove max_age. To the agent, this is then a provider that reports no auth_time.
func TestAKillLocksWhereThePasswordCannotBeChecked(t *testing.T) {
	t.Parallel()
	d, _ := deployWith(t, func(*oidc.Options) {}, "", "admins: [{allow: 'true', roles: [kill]}]\nsessions: {}\n")
	agent := d.Agent
	signIn := func(name string) *sso.User {
		u := sso.NewUser(t, agent, name)
		editLinks(u, func(query url.Values) {
			query.Del("max_age")
			query.Del("prompt")
		})
		u.MustLogin(t)
		return u
	}
	wantLocks := func(after string, n int) {
		t.Helper()
		if locks, err := agent.Control.Locks(t.Context()); err != nil || len(locks) != n {
			t.Fatalf("after %s: want %d locks, got %+v, %v", after, n, locks, err)
		}
	}

	signIn("bob").MustCurfew(t, "kill", "--agent", agent.Gateway, "--subject", "bob")
	signIn("bob")
	agent.MustCurfew(t, "kill", "--subject", "bob", "--spare-processes")
	signIn("bob")
	agent.MustCurfew(t, "kill", "--group", "dba")
	agent.CreateSession(t, "job", harness.Timeout)
	agent.MustCurfew(t, "kill", "--subject", "job")
	wantLocks("kills of oneself, for maintenance, of a group and of a created session", 0)

	alice := signIn("alice")
	r := agent.MustCurfew(t, "kill", "--subject", "alice")
	if !strings.Contains(r.Stderr, "end the user's sessions at the provider, then run: curfew unlock") {
		t.Errorf("the kill doesn't explain its lock: %+v", r)
	}
	if r := alice.Login(t); r.Code == 0 {
		t.Errorf("the stolen laptop signs in again: %+v", r)
	}
	agent.MustCurfew(t, "kill", "--subject", "alice")
	wantLocks("a kill and its repeat", 1)

	agent.MustCurfew(t, "unlock", "--subject", "alice")
	signIn("alice")
	d.Reconfigure(t, "sessions: {}", "sessions: {reauthenticate: [timeout]}")
	agent.MustCurfew(t, "kill", "--subject", "alice")
	wantLocks("opting out", 0)
}
