// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

const watchedCookie = "__Host-curfew-watched"

// chatPage has the bar, and tools for the test. It comes between the bar and the network, as a service worker can.
const chatPage = `<!doctype html><script>
const cookie = "` + watchedCookie + `";
const hasCookie = () => document.cookie.includes(cookie);
const expireCookie = () => document.cookie = cookie + "=; Path=/; Secure; Max-Age=0";

const realFetch = fetch, realSetTimeout = setTimeout;
let wrongAnswer = location.search === "?blocked" ? Promise.reject(new TypeError("blocked")) : undefined;
let onReport;
window.fetch = (...request) => wrongAnswer ?? realFetch(...request);
window.setTimeout = (f, delay) => (onReport?.(), realSetTimeout(f, delay)); // the bar plans its next report

// report makes the bar send a report that begins after the call, and waits for the outcome.
async function report() {
	for (const _ of ["one may be under way", "a new one"]) {
		await new Promise(resolve => {
			onReport = resolve;
			document.dispatchEvent(new Event("visibilitychange"));
		});
	}
}

// chat opens a websocket, and waits for the echo of a message.
const chat = () => new Promise((resolve, reject) => {
	window.socket = new WebSocket("wss://" + location.host + "/chat");
	socket.onopen = () => socket.send("hello");
	socket.onmessage = resolve;
	socket.onerror = reject;
});
</script><script src="/.curfew/bar.js"></script>Chat`

func serveChat(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/chat" {
		io.WriteString(w, chatPage)
		return
	}

	ws, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	conn := websocket.NetConn(context.Background(), ws, websocket.MessageText)
	defer conn.Close()
	_, _ = io.Copy(conn, conn) // until the end
}

// call sends a command of the DevTools protocol to a tab.
func call[P, R any](t *testing.T, b *sso.Tab, command cdp.Command[P, R], parameters P) {
	t.Helper()
	b.Do(t, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, command, parameters)
		return err
	}))
}

// lastActivity returns the time of the latest activity on any connection.
func lastActivity(t *testing.T, d *sso.Deployment) (last time.Time) {
	t.Helper()
	list := kit.Must(d.Agent.Control.Connections(t.Context(), control.ConnectionFilter{}))(t)

	for _, c := range list {
		if at := c.KnownActivity().Last; at.After(last) {
			last = at
		}
	}
	return last
}

// The cookie tells the proxy that a page's own traffic is no activity. Its removal stands for five minutes here.
func TestCookieOfTheBar(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(serveChat))
	t.Cleanup(app.Close)
	d := sso.Deploy(t, sso.WebService("chat", app.Listener.Addr().String(), ", warning_bar: false"), "", "")
	b := d.Browser(t)
	b.Visit(t, d.Site("chat", "/"))
	b.PassProvider(t, d, "alice")
	b.Await(t, bodyText, "Chat")

	run := func(name string, test func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			b.Do(t, chromedp.Reload())
			b.Eval(t, "cookieStore.getAll().then(all => Promise.all(all.map(c => cookieStore.delete(c.name))))")
			b.Eval(t, "report()")
			test(t)
		})
	}
	mustBe := func(t *testing.T, expression, want string) {
		t.Helper()
		if got := b.Eval(t, expression); got != want {
			t.Errorf("%s is %s, want %s", expression, got, want)
		}
	}

	run("is renewed in an outage", func(t *testing.T) {
		blocked := network.SetBlockedURLsParams{URLPatterns: []*network.BlockPattern{
			{URLPattern: d.Site("chat", "/.curfew/session"), Block: true}}}
		call(t, b, network.SetBlockedURLs, blocked)
		defer call(t, b, network.SetBlockedURLs, network.SetBlockedURLsParams{URLPatterns: []*network.BlockPattern{}})
		mustBe(t, "fetch('/.curfew/session').then(() => 'answered', () => 'failed')", "failed")

		b.Eval(t, "report().then(expireCookie)")
		b.Eval(t, "(now => Date.now = () => now() + 300000)(Date.now)") // as the page sees it after a sleep
		b.Holds(t, "hasCookie()")

		// Pages without the script count again soon after this one has gone.
		mustBe(t, "cookieStore.get(cookie).then(c => c.expires - new Date() <= 301000)", "true")
	})

	run("is renewed while a balancer answers with errors", func(t *testing.T) {
		b.Eval(t, `wrongAnswer = new Response("Bad Gateway", {status: 502}), report()`)
		mustBe(t, "expireCookie(), chat().then(hasCookie)", "true")
	})

	run("is there for a websocket that comes before any timer", func(t *testing.T) {
		before := time.Now()
		b.Eval(t, "expireCookie(), chat()")
		if last := lastActivity(t, d); last.After(before) {
			t.Errorf("the websocket was activity at %v", last)
		}

		mustBe(t, "socket instanceof WebSocket && socket.constructor === WebSocket && WebSocket.OPEN", "1")
		mustBe(t, "(Sub => new Sub(socket.url) instanceof Sub)(class extends WebSocket {})", "true")
	})

	// A person who works on such a page must not be cut.
	for name, obstacle := range map[string]string{
		"stays away if the reports get wrong answers": `wrongAnswer = new Response("the application's page")`,
		"stays away if a policy blocks the reports": `report = () => {}, document.head.append(Object.assign(
			document.createElement("meta"),
			{httpEquiv: "Content-Security-Policy", content: "connect-src wss://" + location.host + "/chat"}))`,
	} {
		run(name, func(t *testing.T) {
			b.Eval(t, obstacle)
			b.Eval(t, "report()")

			before := time.Now()
			b.Eval(t, "document.cookie = cookie + '=1; Path=/; Secure', chat()") // from another tab
			if last := lastActivity(t, d); last.Before(before) {
				t.Errorf("the websocket was no activity; the last was at %v", last)
			}
		})
	}

	run("is there when a frozen tab wakes", func(t *testing.T) {
		b.Eval(t, "document.addEventListener('resume', () => window.wokeWithCookie = hasCookie())")
		b.Eval(t, "document.addEventListener('freeze', expireCookie)")
		for _, state := range []page.SetWebLifecycleStateState{"frozen", "active"} {
			call(t, b, page.SetWebLifecycleState, page.SetWebLifecycleStateParams{State: state})
		}

		b.Holds(t, "'wokeWithCookie' in window")
		mustBe(t, "wokeWithCookie", "true")
	})

	run("stays away if no report has ever arrived, as with a content blocker", func(t *testing.T) {
		b.Visit(t, d.Site("chat", "/?blocked"))
		b.Holds(t, "location.search === '?blocked' && document.readyState === 'complete'")
		b.Eval(t, "report()")
		mustBe(t, "expireCookie(), chat().then(hasCookie)", "false")
	})
}
