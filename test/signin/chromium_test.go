// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/internal/chromium"
	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

var loopbackPage = regexp.MustCompile(`^http://127\.0\.0\.1:\d+/signed-in\?`)

// A user signs in with a real browser, which shows the provider's forms and Curfew's last page. `go test -artifacts -outputdir DIR` keeps
// screenshots.
func TestSignInInChromium(t *testing.T) {
	t.Parallel()
	agent := deploy(t, fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t)), "", "").agent
	t.Run("a user who signs in", func(t *testing.T) {
		u := &user{agent: agent, home: t.TempDir()}
		u.visit = func(t testing.TB, link string) {
			tab := launchChromium(t, u.spki(t))
			tab.do(t, chromedp.Navigate(link),
				chromedp.SendKeys(chromedp.CSS("input[name=login]"), "alice"),
				chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any"),
				chromedp.Click(chromedp.CSS("button[type=submit]")),
				chromedp.Click(chromedp.CSS("form:not(:has(input[name=login])) button[type=submit]"))) // the consent form
			tab.checkLastPage(t, "signed-in", loopbackPage, "You are signed in", "You can close this page and go on in your terminal.")
			tab.do(t, chromedp.Navigate(link))
			tab.checkLastPage(t, "used-link", startLink, "Not signed in",
				"This sign-in is unknown, finished or too old.", "Begin the sign-in again")
		}
		if r := u.loginOnceReached(t); r.Code != 0 || !strings.Contains(r.Stdout, "signed in as Alice") {
			t.Errorf("login: %+v", r)
		}
		if r := u.curfew(t, "connect", "echo", "--", "true"); r.Code != 0 {
			t.Errorf("connect: %+v", r)
		}
	})
	t.Run("a user who declines", func(t *testing.T) {
		u := &user{agent: agent, home: t.TempDir()}
		u.visit = func(t testing.TB, link string) {
			tab := launchChromium(t, u.spki(t))
			tab.do(t, chromedp.Navigate(link), chromedp.Click(chromedp.CSS("a[href$='/abort']")))
			tab.checkLastPage(t, "declined", loopbackPage, "Not signed in", "The sign-in was declined at the provider", "Run curfew login again")
		}
		if r := u.loginOnceReached(t); r.Code != 1 || !strings.Contains(r.Stderr, "the sign-in was declined at the provider") {
			t.Errorf("login: %+v", r)
		}
		mustAudit(t, agent, "refusal", `127.0.0.1 +provider-refused: .*access_denied`)
	})
}

// loginOnceReached signs in. It tries again while the agent cannot reach the provider.
func (u *user) loginOnceReached(t testing.TB) (r harness.Result) {
	t.Helper()
	harness.Eventually(t, "the provider", func() error {
		if r = u.login(t); strings.Contains(r.Stderr, "cannot be reached") {
			return errors.New(r.Stderr)
		}
		return nil
	})
	return r
}

// spki returns the hash of the public key of the agent's certificate, in Chromium's format. It checks that the user trusts the certificate.
func (u *user) spki(t testing.TB) string {
	t.Helper()
	return chromium.SPKI(t, u.agent.Gateway, u.roots(t))
}
