// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sso

import (
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/chromium"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
)

// User has a laptop and a browser, which runs on the laptop's host.
type User struct {
	*harness.Laptop
	Agent   *harness.Agent
	Name    string
	Browser *oidc.Browser                   // browser of the last sign-in
	Visit   func(t testing.TB, link string) // opens the link; nil: a new Browser does
}

// NewUser returns a user with a new laptop on the agent's host.
func NewUser(t testing.TB, agent *harness.Agent, name string) *User {
	t.Helper()
	return &User{Laptop: agent.NewLaptop(t), Agent: agent, Name: name}
}

// SignedIn returns a new user who has signed in.
func SignedIn(t testing.TB, agent *harness.Agent, name string) *User {
	t.Helper()

	u := NewUser(t, agent, name)
	u.MustLogin(t)
	return u
}

// StartLink matches the link that a sign-in prints.
var StartLink = regexp.MustCompile(`https://\S+/start/\S+`)

// LoginOnceReached signs in. It tries again while the agent cannot reach the provider.
func (u *User) LoginOnceReached(t testing.TB) (r harness.Result) {
	t.Helper()
	harness.Eventually(t, "the provider", func() error {
		if r = u.Login(t); strings.Contains(r.Stderr, "cannot be reached") {
			return errors.New(r.Stderr)
		}
		return nil
	})
	return r
}

// SPKI returns the hash of the public key of the agent's certificate, in Chromium's format. It checks that the user trusts the certificate.
func (u *User) SPKI(t testing.TB) string {
	t.Helper()
	return chromium.SPKI(t, u.Agent.Gateway, u.roots(t))
}

// MustLogin is LoginOnceReached for a sign-in that must work.
func (u *User) MustLogin(t testing.TB) {
	t.Helper()
	if r := u.LoginOnceReached(t); r.Code != 0 {
		t.Fatalf("login: %+v", r)
	}
}

// KeepBrowser makes the user's next sign-ins use the browser of the last one, which the provider knows.
func (u *User) KeepBrowser() {
	u.Visit = func(t testing.TB, link string) {
		if page, err := u.Browser.Walk(t.Context(), link, nil); err != nil || page.Status >= http.StatusInternalServerError {
			t.Fatalf("browser: %v, %+v", err, page)
		}
	}
}

// Login runs curfew login and opens the link that it prints.
func (u *User) Login(t testing.TB, more ...string) harness.Result {
	t.Helper()
	return u.SignIn(t, append([]string{"login", "--no-browser", "--accept-new", u.Agent.Gateway}, more...)...)
}

// SignIn runs a command that needs a sign-in, and opens the link that it prints.
func (u *User) SignIn(t testing.TB, args ...string) harness.Result {
	t.Helper()
	cmd := u.Command(t, args...)
	return u.Watch(t, cmd, func(line string) {
		if link := StartLink.FindString(line); link != "" && !u.open(t, link) {
			_ = cmd.Process.Kill() // otherwise it waits for the browser
		}
	})
}

// open signs in at the page of a link. It reports whether the last page has no error.
func (u *User) open(t testing.TB, link string) bool {
	t.Helper()
	if u.Visit != nil {
		u.Visit(t, link)
		return true
	}
	u.Browser = oidc.NewBrowser(u.Name, u.roots(t))
	if u.Host != nil {
		u.Browser.On(func(to string) (net.Conn, error) { return u.Host.Dial("", to, harness.Timeout) })
	}
	page, err := u.Browser.Walk(t.Context(), link, nil)
	if err != nil {
		t.Errorf("browser: %v", err)
		return false
	}
	if page.Status >= http.StatusBadRequest {
		t.Logf("the browser ended at %s: %d\n%s", page.URL, page.Status, page.Body)
		return false
	}
	return true
}

// roots returns the agent's certificate, which the user accepted at the first contact.
func (u *User) roots(t testing.TB) *x509.CertPool {
	t.Helper()
	pem := kit.Must(os.ReadFile(u.Credentials(t).CA))(t)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	return pool
}

// UpgradeAtEachStep makes a user's browser wait for an upgrade before each page of the agent and before the client's.
func (u *User) UpgradeAtEachStep(upgrades *int) {
	u.Visit = func(t testing.TB, link string) {
		u.Browser = oidc.NewBrowser(u.Name, u.roots(t))
		page, err := u.Browser.Walk(t.Context(), link, func(to *url.URL) bool {
			if to.Host == u.Agent.Gateway || to.Query().Has("code") {
				u.Agent.Upgrade(t)
				*upgrades++
			}
			return false
		})
		if err != nil || page.Status >= 400 {
			t.Fatalf("browser: %+v, %v", page, err)
		}
	}
}

// LogoutLink matches the link that a sign-out prints.
var LogoutLink = regexp.MustCompile(`https://\S+/logout/\S+`)
