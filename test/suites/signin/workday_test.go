// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/glewlwyd"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// workplace is a real provider with the user alice.
type workplace struct {
	issuer           string
	clientID, secret string        // default: curfew and s3cret
	ignoresPrompt    time.Duration // see realProvider
	// useBrowser gives a user a special browser, and returns its count of passwords. It may be nil.
	useBrowser func(*sso.User) *int
	// disable is nil unless a disabled user gets the grace time.
	disable func(t testing.TB, user string)
}

func workplaceOf(start func(*testing.T, string) realProvider) func(*testing.T, string) workplace {
	return func(t *testing.T, callback string) workplace {
		p := start(t, callback)
		return workplace{issuer: p.issuer, ignoresPrompt: p.ignoresPrompt}
	}
}

func withGlewlwyd(t *testing.T, callback string) workplace {
	p := glewlwyd.Start(t, "curfew", "s3cret", callback)
	p.AddUser(t, "alice")
	return workplace{issuer: p.Issuer, useBrowser: func(u *sso.User) *int {
		browser := p.NewBrowser(u.Name, u.Agent.Roots(t))
		u.Visit = browser.Visit
		return &browser.Passwords
	}}
}

func withGitea(t *testing.T, callback string) workplace {
	p := peers.StartGitea(t, callback)
	return workplace{issuer: p.Issuer, clientID: p.ClientID, secret: p.Secret, disable: p.Disable}
}

// One browser makes two sessions and two extensions, and comes back after a kill and after a sign-out. The table in
// docs/reference/platforms.md has the results.
func TestWorkdayAtEachProvider(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	for name, c := range map[string]struct {
		start func(*testing.T, string) workplace
		again int  // passwords for an extension, and after an end
		warns bool // a kill says that the agent cannot check that
	}{
		"LemonLDAP":     {workplaceOf(startLemonLDAP), 1, false},
		"oidc-provider": {workplaceOf(startOIDCProvider), 1, false},
		"Glewlwyd":      {withGlewlwyd, 1, true},
		"Gitea":         {withGitea, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
			p := c.start(t, "https://"+gateway+"/callback/sso")
			a := harness.Start(t, harness.Config{Gateway: gateway,
				Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t)),
				Extra: fmt.Sprintf("providers:\n  - {name: sso, issuer: %q, client_id: %q, client_secret_file: %q, "+
					"revalidate: {every: 1s}}\n",
					p.issuer, cmp.Or(p.clientID, "curfew"), sso.SecretFile(t, cmp.Or(p.secret, "s3cret")))})

			first := keepCookies(t, sso.NewUser(t, a, "alice"))
			passwords := &first.Browser.Passwords
			if p.useBrowser != nil {
				passwords = p.useBrowser(first)
			}
			second := sso.NewUser(t, a, "alice")
			second.Visit = first.Visit

			// step signs in, counts the passwords, and waits until each live session is revalidated.
			var asksAgain time.Time
			step := func(what string, signIn func(testing.TB), want int, live ...*sso.User) {
				t.Helper()
				before := *passwords
				if want > 0 {
					time.Sleep(time.Until(asksAgain))
				}
				signIn(t)
				if want > 0 {
					asksAgain = time.Now().Add(p.ignoresPrompt)
				}
				if have := *passwords - before; have != want {
					t.Errorf("%s: %d passwords, want %d", what, have, want)
				}

				for _, u := range live {
					awaitConfirmation(t, u)
				}
			}
			extend := func(t testing.TB) {
				if r := first.SignIn(t, "extend", "--no-browser"); r.Code != 0 {
					t.Fatalf("extend: %+v", r)
				}
			}

			step("the first session", first.MustLogin, 1, first)
			step("the second session", second.MustLogin, 0, first, second)
			step("the first extension", extend, c.again, first, second)
			step("the second extension", extend, c.again, first, second)

			r := a.MustCurfew(t, "kill", "--subject", "alice@example.com")
			if strings.Contains(r.Stderr, "the kill also locked") != c.warns {
				t.Errorf("kill: %+v", r)
			}
			if c.warns {
				a.MustCurfew(t, "unlock", "--subject", "alice@example.com")
			}
			for _, u := range []*sso.User{first, second} {
				if r := u.Curfew(t, "status"); r.Code != 4 {
					t.Errorf("after the kill: %+v", r)
				}
			}
			step("after the kill", first.MustLogin, c.again, first)

			if r := first.Curfew(t, "logout"); r.Code != 0 {
				t.Fatalf("logout: %+v", r)
			}
			step("after the sign-out", first.MustLogin, c.again, first)

			if p.disable != nil {
				refusals := func() int { return strings.Count(a.Log(), "session not revalidated") }
				before := refusals()
				p.disable(t, "alice")
				kit.Eventually(t, "a refusal", func() bool { return refusals() > before })
			}
		})
	}
}

// awaitConfirmation waits until the provider has confirmed a user's session anew.
func awaitConfirmation(t *testing.T, u *sso.User) {
	t.Helper()
	const whenConfirmed = time.Second + time.Hour // revalidate.every and the default grace time

	began := time.Now()
	kit.Eventually(t, "a revalidation", func() bool {
		waited := time.Since(began)
		r := u.Curfew(t, "status", "-o", "json")

		var status struct{ Session api.Session }
		if err := json.Unmarshal([]byte(r.Stdout), &status); err != nil || r.Code != 0 {
			t.Fatalf("status: %v, %+v", err, r)
		}
		return whenConfirmed-status.Session.ConfirmedLeft.Duration() < waited
	})
}
