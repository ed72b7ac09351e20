// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/probe"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// After a credential change the user's connections end, and the provider's single sign-on is not enough for a new session. The user must
// enter the password. This also holds after a restart of the agent.
func TestCredentialChange(t *testing.T) {
	t.Parallel()
	key, token := jwt.NewKey(t, "k"), strings.Repeat("t0ken-", 8)
	keys := httptest.NewServer(jwt.Serve(key))
	t.Cleanup(keys.Close)
	d := sso.Deploy(t, fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t)), "", fmt.Sprintf(
		"signals: [{name: idp, issuer: 'ISSUER', audience: curfew, jwks_uri: '%s', token_file: %s, credential_change: fresh}]\n", keys.URL, sso.SecretFile(t, token)))
	agent := d.Agent

	alice := sso.SignedIn(t, agent, "alice")
	browser := alice.Browser // keeps its cookies at the provider
	walk := func(t testing.TB, link string, stop func(*url.URL) bool) oidc.Page {
		t.Helper()
		page, err := browser.Walk(t.Context(), link, stop)
		if err != nil {
			t.Errorf("browser: %v", err)
		}
		return page
	}
	thief := sso.NewUser(t, agent, "alice")
	thief.Visit = func(t testing.TB, link string) { walk(t, link, nil) }
	if r := thief.Login(t); r.Code != 0 || browser.Passwords != 1 {
		t.Fatalf("no silent sign-in through single sign-on, %d passwords: %+v", browser.Passwords, r)
	}
	stream := kit.Must(thief.DialService(t, "echo", "before"))(t)
	authenticated := time.Now().Unix()
	harness.Eventually(t, "the next second", func() error {
		if time.Now().Unix() > authenticated {
			return nil
		}
		return errors.New("still the same second")
	})
	push(t, agent, token, key.SignEvent(t, jwt.Event{Issuer: d.Provider.Issuer, Subject: "alice", Type: "credential-change",
		Details: map[string]any{"credential_type": "password", "change_type": "update"}}))
	probe.MustEnd(t, stream)
	agent.Stop(t)
	agent.Run(t)

	thief.Visit = func(t testing.TB, link string) {
		askedAnew := 0
		page := walk(t, link, func(u *url.URL) bool {
			if q := u.Query(); q.Get("prompt") == "login consent" && q.Get("max_age") == "0" {
				askedAnew++
			}
			return askedAnew > 0 && strings.HasPrefix(u.Path, "/interaction/")
		})
		if askedAnew != 1 || browser.Passwords != 1 {
			t.Fatalf("%d requests for a new authentication, %d passwords, at %s", askedAnew, browser.Passwords, page.URL)
		}
		if r := thief.Curfew(t, "status"); r.Code != 4 {
			t.Errorf("a session without a password: %+v", r)
		}
		walk(t, page.URL.String(), nil)
	}
	if r := thief.Login(t); r.Code != 0 || browser.Passwords != 2 {
		t.Errorf("with the password, entered %d times: %+v", browser.Passwords, r)
	}
	if _, err := thief.DialService(t, "echo", "after"); err != nil {
		t.Error(err)
	}
}

// push sends a security event to the agent's transmitter idp.
func push(t *testing.T, agent *harness.Agent, token, event string) {
	t.Helper()
	status, body := agent.Do(t, harness.Request{Method: "POST", Path: "/v1/signals/idp", ContentType: "application/secevent+jwt", Token: token, Body: event})
	if status != http.StatusAccepted {
		t.Fatalf("the event is answered with %d: %s", status, body)
	}
}
