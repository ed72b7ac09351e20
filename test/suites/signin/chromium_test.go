// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

var loopbackPage = regexp.MustCompile(`^http://127\.0\.0\.1:\d+/signed-in\?`)

// A user signs in with a real browser, which shows the provider's forms and Curfew's last page. `go test -artifacts -outputdir DIR` keeps
// screenshots.
func TestSignInInChromium(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	agent := sso.Deploy(t, fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t)), "", "").Agent
	t.Run("a user who signs in", func(t *testing.T) {
		u := sso.NewUser(t, agent, "")
		u.Visit = func(t testing.TB, link string) {
			tab := sso.LaunchChromium(t, u.SPKI(t))
			tab.Do(t, chromedp.Navigate(link),
				chromedp.SendKeys(chromedp.CSS("input[name=login]"), "alice"),
				chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any"),
				chromedp.Click(chromedp.CSS("button[type=submit]")),
				chromedp.Click(chromedp.CSS("form:not(:has(input[name=login])) button[type=submit]"))) // the consent form
			checkLastPage(t, tab, "signed-in", loopbackPage, "You are signed in", "You can close this page and return to your terminal.")
			tab.Do(t, chromedp.Navigate(link))
			checkLastPage(t, tab, "used-link", sso.StartLink, "Not signed in",
				"This sign-in is unknown, already finished, or expired.", "Start the sign-in again")
		}
		if r := u.LoginOnceReached(t); r.Code != 0 || !strings.Contains(r.Stdout, "signed in as Alice") {
			t.Errorf("login: %+v", r)
		}
		if r := u.Curfew(t, "connect", "echo", "--", "true"); r.Code != 0 {
			t.Errorf("connect: %+v", r)
		}
	})
	t.Run("a user who declines", func(t *testing.T) {
		u := sso.NewUser(t, agent, "")
		u.Visit = func(t testing.TB, link string) {
			tab := sso.LaunchChromium(t, u.SPKI(t))
			tab.Do(t, chromedp.Navigate(link), chromedp.Click(chromedp.CSS("a[href$='/abort']")))
			checkLastPage(t, tab, "declined", loopbackPage, "Not signed in", "The sign-in was declined at the provider", "Run curfew login again")
		}
		if r := u.LoginOnceReached(t); r.Code != 1 || !strings.Contains(r.Stderr, "the sign-in was declined at the provider") {
			t.Errorf("login: %+v", r)
		}
		sso.MustAudit(t, agent, "refusal", `127.0.0.1 +provider-refused: .*access_denied`)
	})
}
