// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/test/internal/harness"
)

// notes is a web application with a websocket.
type notes struct {
	addr  string
	mu    sync.Mutex
	ends  []session.Instant // of websockets
	token string            // of the last request
}

const notesPage = `<!doctype html><title>Notes</title><h1>Notes of %s</h1><p id="groups">%s</p><p id="page">%s</p><p id="live"></p><p id="end"></p>
<script>
const socket = new WebSocket("wss://" + location.host + "/live");
socket.onmessage = e => document.querySelector("#live").textContent = e.data;
socket.onclose = e => {
	window.closedAt = Date.now();
	document.querySelector("#end").textContent = e.code + " " + e.reason;
};
</script>`

func startNotes(t *testing.T) *notes {
	t.Helper()
	n := &notes{}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.addr = l.Addr().String()
	server := &http.Server{Handler: http.HandlerFunc(n.serve)}
	go func() { _ = server.Serve(l) }() // until Close
	t.Cleanup(func() { server.Close() })
	return n
}

func (n *notes) serve(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/live" {
		n.live(w, r)
		return
	}
	if len(r.CookiesNamed("__Host-curfew-session")) > 0 {
		http.Error(w, "the application sees the session cookie", http.StatusInternalServerError)
		return
	}
	n.mu.Lock()
	n.token = r.Header.Get("X-Curfew-Token")
	n.mu.Unlock()
	fmt.Fprintf(w, notesPage, html.EscapeString(r.Header.Get("X-Curfew-Name")), html.EscapeString(r.Header.Get("X-Curfew-Groups")), html.EscapeString(r.URL.RequestURI()))
}

func (n *notes) live(w http.ResponseWriter, r *http.Request) {
	ws, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	ctx := context.Background()
	_ = ws.Write(ctx, websocket.MessageText, []byte("connected")) // the read fails, too
	_, _, _ = ws.Read(ctx)                                        // until the end
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ends = append(n.ends, hostclock.Clock{}.Boot())
}

// TestWebApplication uses a web application as a colleague with only a browser does.
func TestWebApplication(t *testing.T) {
	app := startNotes(t)
	agent := deploy(t, fmt.Sprintf("  - {name: notes, protocol: http, host: notes.curfew.test, identity_token: true, upstream: %q, allow: '\"dba\" in identity.groups'}\n", app.addr), "", "").agent
	u := &user{agent: agent, home: t.TempDir(), name: "alice"}
	if r := u.login(t); r.Code != 0 { // stores the agent's certificate
		t.Fatalf("login: %+v", r)
	}
	b := launchChromium(t, u.spki(t))
	_, port, _ := net.SplitHostPort(agent.Gateway)
	b.do(t, chromedp.Navigate("https://notes.curfew.test:"+port+"/page?of=alice%20b"),
		chromedp.SendKeys(chromedp.CSS("input[name=login]"), "alice"),
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any"),
		chromedp.Click(chromedp.CSS("button[type=submit]")),
		chromedp.Click(chromedp.CSS("form:not(:has(input[name=login])) button[type=submit]")), // the question of consent
		chromedp.WaitVisible(chromedp.CSS("#live:not(:empty)")))
	b.shows(t, "body", "Notes of Alice", "dba", "/page?of=alice%20b", "connected")

	app.checkToken(t, b, port)

	s := b.session(t, agent)
	k, r := agent.KillJSON(t, s.ID.String(), "--reason", "laptop stolen")
	if r.Code != 0 || !k.Verified {
		t.Errorf("kill: %+v", r)
	}
	b.do(t, chromedp.WaitVisible(chromedp.CSS("#end:not(:empty)")))
	b.shows(t, "#end", "1008", "laptop stolen")
	t.Logf("the browser lost the websocket %v after the gate was shut", b.closedAt(t).Sub(k.Shut).Round(time.Millisecond))
	harness.Eventually(t, "the application to lose the websocket", func() error {
		app.mu.Lock()
		defer app.mu.Unlock()
		if len(app.ends) == 0 {
			return fmt.Errorf("it is open")
		}
		t.Logf("the application lost the websocket %v after the gate was shut", app.ends[0].Sub(k.Shut))
		return nil
	})
	b.do(t, chromedp.Reload(), chromedp.WaitVisible(chromedp.CSS("a[href*=sign-in]")))
	b.shows(t, "body", "Your session has ended", "laptop stolen", "Sign in again")
	b.screenshot(t, "ended", "light")
	b.do(t, chromedp.Click(chromedp.CSS("a[href*=sign-in]")),
		chromedp.Click(chromedp.CSS("form button[type=submit]")),       // of consent
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any"), // the provider's cookie is not enough
		chromedp.SetValue(chromedp.CSS("input[name=login]"), "alice"),
		chromedp.Click(chromedp.CSS("button[type=submit]")),
		chromedp.Click(chromedp.CSS("form:not(:has(input[name=login])) button[type=submit]")),
		chromedp.WaitVisible(chromedp.CSS("#live:not(:empty)")))
	b.shows(t, "body", "Notes of Alice", "/page?of=alice%20b")
}

// closedAt returns when the page's onclose handler ran, to a millisecond.
func (b *tab) closedAt(t *testing.T) session.Instant {
	t.Helper()
	ms, err := run(b, chromedp.Evaluate[int64]("closedAt"))
	if err != nil {
		t.Fatal(err)
	}
	return hostclock.Clock{}.Boot().Add(-time.Since(time.UnixMilli(ms)))
}

// checkToken checks that the key of the application's last token is published. Package apptoken tests the rest.
func (n *notes) checkToken(t *testing.T, b *tab, port string) {
	t.Helper()
	n.mu.Lock()
	header, _, _ := strings.Cut(n.token, ".")
	n.mu.Unlock()
	text, err := base64.RawURLEncoding.DecodeString(header)
	var token struct{ Kid string }
	if err == nil {
		err = json.Unmarshal(text, &token)
	}
	if err != nil || token.Kid == "" {
		t.Fatalf("the application got the token %q: %v", n.token, err)
	}
	keys, err := run(b, chromedp.Evaluate[string](`fetch("/.curfew/keys").then(r => r.text())`, chromedp.EvalAwaitPromise))
	if err != nil || !strings.Contains(keys, token.Kid) {
		t.Errorf("key %s is not published: %s, %v", token.Kid, keys, err)
	}
}

// shows checks the text of an element.
func (b *tab) shows(t *testing.T, element string, texts ...string) {
	t.Helper()
	shown, err := run(b, chromedp.Text(chromedp.CSS(element)))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range texts {
		if !strings.Contains(shown, text) {
			t.Errorf("%s does not show %q: %s", element, text, shown)
		}
	}
}

// session returns alice's session in the browser. The other one is that of the command line.
func (b *tab) session(t *testing.T, agent *harness.Agent) api.SessionInfo {
	t.Helper()
	list, err := agent.Control.Sessions(t.Context(), "alice", false)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range list {
		if s.Connections > 0 {
			return s
		}
	}
	t.Fatalf("no session of alice has connections: %+v", list)
	return api.SessionInfo{}
}
