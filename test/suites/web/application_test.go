// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// TestWebApplication uses a web application as a colleague with only a browser does.
func TestWebApplication(t *testing.T) {
	kit.Core(t)
	app := sso.StartNotes(t)
	agent := sso.Deploy(t, fmt.Sprintf("  - {name: notes, protocol: http, host: notes.curfew.test, identity_token: true, warning_bar: false, upstream: %q, allow: '\"dba\" in identity.groups'}\n", app.Addr), "", "").Agent
	u := sso.NewUser(t, agent, "alice")
	if r := u.Login(t); r.Code != 0 { // stores the agent's certificate
		t.Fatalf("login: %+v", r)
	}
	b := sso.LaunchChromium(t, u.SPKI(t))
	_, port, _ := net.SplitHostPort(agent.Gateway)
	b.Do(t, chromedp.Navigate("https://notes.curfew.test:"+port+"/page?of=alice%20b"),
		chromedp.SendKeys(chromedp.CSS("input[name=login]"), "alice"),
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any"),
		chromedp.Click(chromedp.CSS("button[type=submit]")),
		chromedp.Click(chromedp.CSS("form:not(:has(input[name=login])) button[type=submit]")), // the question of consent
		chromedp.WaitVisible(chromedp.CSS("#live:not(:empty)")))
	b.Shows(t, "body", "Notes of Alice", "dba", "/page?of=alice%20b", "connected")

	checkToken(t, app, b, port)

	s := sessionOf(t, b, agent)
	k, r := agent.KillJSON(t, s.ID.String(), "--reason", "laptop stolen")
	if r.Code != 0 || !k.Verified {
		t.Errorf("kill: %+v", r)
	}
	b.Do(t, chromedp.WaitVisible(chromedp.CSS("#end:not(:empty)")))
	b.Shows(t, "#end", "1008", "laptop stolen")
	t.Logf("the browser lost the websocket %v after the gate was shut", closedAt(t, b).Sub(k.Shut).Round(time.Millisecond))
	harness.Eventually(t, "the application to lose the websocket", func() error {
		app.Mu.Lock()
		defer app.Mu.Unlock()
		if len(app.Ends) == 0 {
			return fmt.Errorf("it is open")
		}
		t.Logf("the application lost the websocket %v after the gate was shut", app.Ends[0].Sub(k.Shut))
		return nil
	})
	b.Do(t, chromedp.Reload(), chromedp.WaitVisible(chromedp.CSS("a[href*=sign-in]")))
	b.Shows(t, "body", "Your session has ended", "laptop stolen", "Sign in again")
	b.Screenshot(t, "ended", "light")
	b.Do(t, chromedp.Click(chromedp.CSS("a[href*=sign-in]")),
		chromedp.Click(chromedp.CSS("form button[type=submit]")),       // of consent
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any"), // the provider's cookie is not enough
		chromedp.SetValue(chromedp.CSS("input[name=login]"), "alice"),
		chromedp.Click(chromedp.CSS("button[type=submit]")),
		chromedp.Click(chromedp.CSS("form:not(:has(input[name=login])) button[type=submit]")),
		chromedp.WaitVisible(chromedp.CSS("#live:not(:empty)")))
	b.Shows(t, "body", "Notes of Alice", "/page?of=alice%20b")
	testKillOfSingleConnections(t, b, agent)
	testBarCoversNoControl(t, b)
}

// testKillOfSingleConnections ends each connection of the browser, which then comes back without a sign-in.
func testKillOfSingleConnections(t *testing.T, b *sso.Tab, agent *harness.Agent) {
	list := kit.Must(agent.Control.Connections(t.Context(), control.ConnectionFilter{}))(t)
	for _, c := range list {
		// The browser can close an idle connection first.
		if r := agent.Curfew(t, "kill", "--connection", fmt.Sprint(c.ID), "--reason", "runaway"); r.Code > 1 {
			t.Errorf("%+v", r)
		}
	}
	b.Shows(t, "#end", "1008", "runaway")

	b.Do(t, chromedp.Reload(), chromedp.WaitVisible(chromedp.CSS("#live:not(:empty)")))
	b.Shows(t, "body", "Notes of Alice")
}

// closedAt returns when the page's onclose handler ran, to a millisecond.
func closedAt(t *testing.T, b *sso.Tab) session.Instant {
	t.Helper()
	ms := kit.Must(sso.Run(b, chromedp.Evaluate[int64]("closedAt")))(t)
	return hostclock.Clock{}.Boot().Add(-time.Since(time.UnixMilli(ms)))
}

// checkToken checks that the key of the application's last token is published. Package apptoken tests the rest.
func checkToken(t *testing.T, n *sso.Notes, b *sso.Tab, port string) {
	t.Helper()
	n.Mu.Lock()
	header, _, _ := strings.Cut(n.Token, ".")
	n.Mu.Unlock()
	text, err := base64.RawURLEncoding.DecodeString(header)
	var token struct{ Kid string }
	if err == nil {
		err = json.Unmarshal(text, &token)
	}
	if err != nil || token.Kid == "" {
		t.Fatalf("the application got the token %q: %v", n.Token, err)
	}
	keys, err := sso.Run(b, chromedp.Evaluate[string](`fetch("/.curfew/keys").then(r => r.text())`, chromedp.EvalAwaitPromise))
	if err != nil || !strings.Contains(keys, token.Kid) {
		t.Errorf("key %s is not published: %s, %v", token.Kid, keys, err)
	}
}

// sessionOf returns alice's session in the browser. The other one is that of the command line.
func sessionOf(t *testing.T, b *sso.Tab, agent *harness.Agent) api.SessionInfo {
	t.Helper()
	list := kit.Must(agent.Control.Sessions(t.Context(), "alice", false))(t)
	for _, s := range list {
		if s.Connections > 0 {
			return s
		}
	}
	t.Fatalf("no session of alice has connections: %+v", list)
	return api.SessionInfo{}
}
