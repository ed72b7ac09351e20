// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"compress/gzip"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/coder/websocket"

	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// serveWiki is an application with compressed pages, websockets and event streams. It counts its answers with 304.
func serveWiki(unchanged *atomic.Int64) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/socket"):
			if ws, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true}); err == nil {
				_, _, _ = ws.Read(r.Context()) // until the end
			}
		case strings.HasSuffix(r.URL.Path, "/stream"):
			w.Header().Set("Content-Type", "text/event-stream")
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		case r.Header.Get("If-None-Match") == `"1"`:
			unchanged.Add(1)
			w.WriteHeader(http.StatusNotModified)
		default:
			w.Header().Set("Content-Type", "text/html")
			w.Header().Set("Content-Encoding", "gzip")
			w.Header().Set("ETag", `"1"`)
			z := gzip.NewWriter(w)
			defer z.Close()
			fmt.Fprintf(z, `<!doctype html><head></head><p id="wiki">%s at %s`, r.Header.Get("Remote-User"), r.Host)
		}
	}
}

const openStreams = `(window.live = {}, ["/a", "/b"].forEach(dir => {
	for (const s of [new WebSocket("wss://" + location.host + dir + "/socket"), new EventSource(dir + "/stream")]) {
		const name = new URL(s.url).pathname;
		s.onopen = () => live[name] = true;
		s.onclose = s.onerror = () => { delete live[name]; s.close(); };
	}
}), true)`

func TestWebSettings(t *testing.T) {
	var unchanged atomic.Int64
	app := httptest.NewServer(serveWiki(&unchanged))
	t.Cleanup(app.Close)
	service := func(allow string) string {
		return fmt.Sprintf("  - {name: wiki, protocol: http, host: wiki.curfew.test, upstream: %q, allow: '%s',\n"+
			"     upstream_host: inside, headers: {Remote-User: name}}\n", app.Listener.Addr(), allow)
	}
	d := sso.Deploy(t, service("true"), "", "")
	u := sso.NewUser(t, d.Agent, "bob")
	if r := u.Login(t); r.Code != 0 { // stores the agent's certificate
		t.Fatalf("login: %+v", r)
	}
	b := sso.LaunchChromium(t, u.SPKI(t))
	_, port, _ := net.SplitHostPort(d.Agent.Gateway)
	b.Do(t, chromedp.Navigate("https://wiki.curfew.test:"+port+"/"),
		chromedp.SendKeys(chromedp.CSS("input[name=login]"), "alice"),
		chromedp.SendKeys(chromedp.CSS("input[name=password]"), "any"),
		chromedp.Click(chromedp.CSS("button[type=submit]")),
		chromedp.Click(chromedp.CSS("form:not(:has(input[name=login])) button[type=submit]")), // of consent
		chromedp.WaitVisible(chromedp.CSS("#wiki")), chromedp.Reload())
	b.Shows(t, "#wiki", "Alice at inside")
	b.Holds(t, hasScript+` && document.compatMode == "CSS1Compat"`)
	if unchanged.Load() == 0 {
		t.Error("the browser has not used its copy of the page")
	}
	b.Holds(t, `fetch("/").then(r => r.text()).then(text => text.includes("Alice") && !text.includes("bar.js"))`)

	b.Holds(t, openStreams)
	b.Holds(t, `Object.keys(live).length == 4`)
	d.Config.Services = service(`!request.path.startsWith("/b/")`)
	d.Agent.Configure(t, d.Config)
	d.Agent.MustCurfew(t, "reload")
	const onlyA = `Object.keys(live).sort().join() == "/a/socket,/a/stream"`
	b.Holds(t, onlyA)
	b.Holds(t, `Promise.all(["/b/", "/a/..%2Fb/", "/a/"].map(p => fetch(p).then(r => r.status)))`+
		`.then(all => all.join() == "403,403,200")`)
	sso.MustAudit(t, d.Agent, "refusal", `alice .* denied: GET /b/\S*: the service's policy does not allow it`)
	b.Holds(t, onlyA)

	testRuleAboutTheTime(t, b, func(allow string) {
		d.Config.Services = service(allow)
		d.Agent.Configure(t, d.Config)
		d.Agent.MustCurfew(t, "reload")
	})
}

// testRuleAboutTheTime needs a page of serveWiki with the bar.
func testRuleAboutTheTime(t *testing.T, b *sso.Tab, reload func(allow string)) {
	const askNow = `document.dispatchEvent(new Event("visibilitychange"))`
	allowFor := func(d time.Duration) {
		reload(fmt.Sprintf("now < timestamp(%q)", time.Now().Add(d).Format(time.RFC3339Nano)))
	}
	b.Size(t, 390, 300)
	b.Holds(t, `new Promise(opened => {
		const socket = new WebSocket("wss://" + location.host + "/c/socket");
		socket.onopen = () => opened(true);
		socket.onclose = e => window.reason = e.reason;
	})`)

	allowFor(5 * time.Minute)
	b.Holds(t, askNow)
	b.Await(t, barText, "Your access to this application expires in")
	b.Screenshot(t, "access-ends", "light")

	allowFor(2 * time.Second)
	b.Await(t, `window.reason ?? ""`, "policy")
	b.Holds(t, askNow)
	b.Await(t, barText, "Policy no longer allows you")
	b.Screenshot(t, "access-has-ended", "light")

	reload(`now - identity.auth_time < duration("1s")`)
	b.Holds(t, askNow)
	b.Await(t, barText, "This application requires a more recent sign-in.Extend")
	b.Do(t, chromedp.Reload())
	b.Screenshot(t, "sign-in-too-old", "light")
	b.Do(t, chromedp.Click(chromedp.CSS("a[href*=sign-in]")), chromedp.WaitVisible(chromedp.CSS("input[name=password]")))
}
