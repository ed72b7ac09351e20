// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

const (
	editor   = `<!doctype html>Editor<textarea autofocus style="width: 100%; height: 90vh"></textarea>`
	fullSize = `style="position: fixed; inset: 0; width: 100%; height: 100%"`
	longList = `<div style='height: 90000px'></div>`
)

// office has pages that a user can work in, by path.
var office = map[string]string{
	"/":          editor,
	"/list":      "<!doctype html>" + longList,
	"/frame":     `<!doctype html><iframe src="/list" ` + fullSize + `></iframe>`,
	"/own-frame": `<!doctype html><iframe srcdoc="` + longList + `" ` + fullSize + `></iframe>`,
	"/sandbox":   `<!doctype html><iframe sandbox srcdoc="` + longList + `" ` + fullSize + `></iframe>`,
	"/rewritten": `<!doctype html><script>onload = () => { document.write("` + longList + `"); document.close() }</script>`,
	"/shadow": `<!doctype html><div></div><script>document.querySelector("div").attachShadow({mode: "open"}).innerHTML =
		` + "`" + `<iframe srcdoc="` + longList + `" ` + fullSize + "></iframe>`</script>",
	"/globals": `<!doctype html><script>var navigation = [], URL = "/api", Date = 1, setTimeout = 2</script>
		<iframe srcdoc="` + longList + `" ` + fullSize + `></iframe><script>history.pushState(0, "", "#a")</script>`,
	"/pdf": `<!doctype html><embed src="/a.pdf" ` + fullSize + `>`,
	"/a.pdf": "%PDF-1.1\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj 2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj " +
		"3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 600 9000]>>endobj trailer<</Root 1 0 R>>",
	"/meta":       `<!doctype html><meta http-equiv="Content-Security-Policy" content="connect-src 'sha256-YQ==' wss:">`,
	"/forward.js": `onfetch = e => e.respondWith(fetch(e.request))`,
	"/app/":       editor,
	"/app/sw.js": `oninstall = e => e.waitUntil(caches.open("a").then(c => c.add("/app/")));
		onfetch = e => e.request.mode == "navigate" && e.respondWith(caches.match("/app/"))`,
}

func serveOffice(w http.ResponseWriter, r *http.Request) {
	page, found := office[r.URL.Path]
	switch {
	case r.URL.Path == "/chat":
		serveChat(w, r)
		return
	case strings.HasSuffix(r.URL.Path, ".js"):
		w.Header().Set("Content-Type", "text/javascript")
	case r.URL.Path == "/no-transform":
		w.Header().Set("Cache-Control", "no-transform")
	case r.URL.Path == "/hashes":
		w.Header().Set("Content-Security-Policy", "script-src 'sha256-YQ==' 'strict-dynamic'")
	}
	if !found {
		page = editor
	}
	io.WriteString(w, page)
}

// enterFrame moves the pointer onto the border of a frame. The outer page sees a real pointer enter, but not a simulated
// one that jumps inside.
func enterFrame(t *testing.T, b *sso.Tab) {
	call(t, b, input.DispatchMouseEvent, input.DispatchMouseEventParams{Type: "mouseMoved", X: 1, Y: 1})
}

func scroll(t *testing.T, b *sso.Tab) {
	for _, event := range []input.DispatchMouseEventParams{
		{Type: "mouseMoved", X: 100 + float64(time.Now().UnixMilli()%50), Y: 100},
		{Type: "mouseWheel", X: 100, Y: 100, DeltaX: 1, DeltaY: 50},
	} {
		call(t, b, input.DispatchMouseEvent, event)
	}
}

// sendsMessage opens a websocket in a tab, and sends a message. That tells whether the tab's traffic counts.
const sendsMessage = `new Promise(resolve => {
	window.socket = new WebSocket("wss://" + location.host + "/chat");
	socket.onopen = () => socket.send("a");
	socket.onmessage = resolve;
})`

func trafficCounts(t *testing.T, d *sso.Deployment, b *sso.Tab) bool {
	before := time.Now()
	b.Eval(t, sendsMessage)
	return lastActivity(t, d).After(before)
}

func TestScriptSeesEachWayOfWorking(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	d, b := signIn(t, startApplication(t, serveOffice), "", "", "Editor")

	// The input must make the page report, and nothing before it may.
	const reported = `(async () => {
		document.dispatchEvent(new Event("visibilitychange")); // the script reports at once
		return performance.getEntriesByName(origin + "/.curfew/session?active=1").length > 0;
	})()`
	check := func(t *testing.T, work func()) {
		t.Helper()
		b.Holds(t, "performance.getEntriesByName(origin + '/.curfew/session').length > 0")
		harness.Eventually(t, "a report of input", func() error {
			work()
			if b.Eval(t, reported) != "true" {
				return errors.New("there is none")
			}
			return nil
		})
	}

	for _, path := range []string{"/frame", "/own-frame", "/shadow", "/globals", "/rewritten"} {
		t.Run("scrolling in "+path[1:], func(t *testing.T) {
			before := len(b.Errors())
			b.Do(t, chromedp.Navigate(d.Site("app", path)))
			check(t, func() { scroll(t, b) })
			if errors := b.Errors()[before:]; len(errors) > 0 {
				t.Errorf("the page logs %q", errors)
			}
		})
	}

	for _, path := range []string{"/sandbox", "/pdf"} {
		t.Run("scrolling out of sight in "+path[1:], func(t *testing.T) {
			b.Do(t, chromedp.Navigate(d.Site("app", path)))
			b.Eval(t, "cookieStore.delete('__Host-curfew-unseen-frame')")
			harness.Eventually(t, "the traffic to count", func() error {
				enterFrame(t, b)
				scroll(t, b)
				before := time.Now()
				b.Eval(t, "fetch('/list').then(r => r.text())")
				if !lastActivity(t, d).After(before) {
					return errors.New("it doesn't")
				}
				return nil
			})
		})
	}

	t.Run("dictating", func(t *testing.T) {
		b.Do(t, chromedp.Navigate(d.Site("app", "/")))
		b.Eval(t, "Object.defineProperty(navigator, 'userActivation', {}), document.querySelector('textarea').focus()")
		check(t, func() { call(t, b, input.InsertText, input.InsertTextParams{Text: "word "}) })
	})

	t.Run("scrolling in a window that a script has filled", func(t *testing.T) {
		b.Do(t, chromedp.Navigate(d.Site("app", "/")))
		b.Eval(t, fmt.Sprintf("open('', '', 'width=500,height=400').document.body.innerHTML = %q", longList))

		var opened target.ID
		kit.Eventually(t, "the window opens", func() bool {
			for _, info := range b.Targets(t) {
				if info.OpenerID != "" {
					opened = info.TargetID
				}
			}
			return opened != ""
		})
		window := b.Child(t, chromedp.WithTargetID(opened))
		check(t, func() { scroll(t, window) })
	})
}

// Each page is open beside one with the script, whose cookie covers the whole host.
func TestTrafficCountsWhereTheScriptCannotRun(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	app := startApplication(t, serveOffice)

	const install = "navigator.serviceWorker.register(%q).then(() => navigator.serviceWorker.ready).then(Boolean)"
	for _, c := range []struct{ name, path, prepare, cause string }{
		{"a page with the script", "/", "true", ""},
		{"a page that a worker forwards", "/", fmt.Sprintf(install, "/forward.js"), ""},
		{"no-transform", "/no-transform", "true", "no-transform"},
		{"a policy of hashes", "/hashes", "true", "Content-Security-Policy or"},
		{"a policy in the page", "/meta", "true", "meta element"},
		{"a page that a worker has cached", "/app/",
			fmt.Sprintf(install, "/app/sw.js") + ".then(() => document.cookie.includes('unseen'))", "has cached it"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, first := signIn(t, app, "", "", "Editor")
			first.Do(t, chromedp.Navigate(d.Site("app", "/app/")))
			first.Holds(t, c.prepare)

			second := first.NewTab(t)
			for range 2 {
				second.Do(t, chromedp.Navigate(d.Site("app", c.path)))
				if counts := trafficCounts(t, d, second); counts != (c.cause != "") {
					t.Errorf("the traffic counts: %t", counts)
				}
			}
			if c.cause == "" && second.Eval(t, hasScript) != "true" {
				t.Error("the page has no script")
			}

			kit.Eventually(t, "the log has the cause", func() bool { return strings.Contains(d.Agent.Log(), c.cause) })
			if n := strings.Count(d.Agent.Log(), "warning bar"); n != min(1, len(c.cause)) {
				t.Errorf("%d warnings:\n%s", n, d.Agent.Log())
			}
			if errors := second.Errors(); len(errors) > 0 && c.path != "/meta" { // its policy is not valid
				t.Errorf("the page logs %q", errors)
			}
		})
	}
}

func TestTrafficCountsInATabFromBeforeTheBar(t *testing.T) {
	t.Parallel()
	d, old := signIn(t, startApplication(t, serveOffice), ", warning_bar: false", "", "Editor")
	d.Config.Services = strings.Replace(d.Config.Services, ", warning_bar: false", "", 1)
	d.Reconfigure(t, "", "")

	// The tab outlasts her session, and she signs in from another one.
	d.Agent.MustCurfew(t, "kill", "--subject", "alice")
	other := old.NewTab(t)
	other.Visit(t, d.Site("app", "/"))
	other.Do(t, chromedp.Click(chromedp.CSS("main a")))
	other.PassProvider(t, d, "alice")
	other.Holds(t, hasScript)
	if !trafficCounts(t, d, old) || strings.Contains(d.Agent.Log(), "warning bar") {
		t.Errorf("the traffic doesn't count, or the agent warns:\n%s", d.Agent.Log())
	}
}

func TestIdleTimeoutOfAServiceSparesAWebsocketInUse(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	_, b := signIn(t, startApplication(t, serveOffice), ", idle_timeout: 6s", "", "Editor")
	b.Eval(t, sendsMessage)

	const answers = 40 // in ten seconds
	b.Eval(t, "window.answers = 0, socket.onmessage = () => answers++, window.typing = setInterval(() => socket.send('a'), 250)")
	b.Holds(t, fmt.Sprintf("answers >= %d || socket.readyState > WebSocket.OPEN", answers))
	if state := b.Eval(t, "clearInterval(typing), socket.readyState"); state != "1" {
		t.Fatal("the websocket was cut in use")
	}
	b.Holds(t, "socket.readyState == WebSocket.CLOSED")
}

func TestBarExplainsWhatHappensToThePage(t *testing.T) {
	t.Parallel()
	d, b := signIn(t, startApplication(t, serveOffice), "", "", "Editor")
	b.Size(t, 390, 700)
	b.Eval(t, sendsMessage)

	list, err := d.Agent.Control.Connections(t.Context(), control.ConnectionFilter{})
	if err != nil || len(list) == 0 {
		t.Fatalf("connections: %+v, %v", list, err)
	}
	d.Agent.MustCurfew(t, "kill", "--connection", fmt.Sprint(list[0].ID), "--reason", "<b>too much load</b>")
	b.Await(t, barText, "An administrator closed this connection: <b>too much load</b>.")
	b.Screenshot(t, "bar-connection-ended", "light")

	b.Eval(t, `window.said = [], new MutationObserver(changes => said.push(...changes.flatMap(c => [...c.addedNodes])
		.map(node => node.data))).observe(`+theBar+".querySelector('[role=alert]'), {childList: true})")
	d.Agent.MustCurfew(t, "kill", "--subject", "alice")
	window := pressInBar(t, b, "Sign in again")
	window.PassProvider(t, d, "bob")
	window.Await(t, bodyText, "You are signed in as bob")

	b.ToFront(t)
	b.Await(t, barText, "You are now signed in as bob, but alice opened this page.")
	b.Screenshot(t, "bar-other-user", "light")

	b.Holds(t, theBar+".querySelector('[role=alert]').textContent == ''") // some seconds later
	if said := strings.Split(b.Eval(t, "said.join('|')"), "|"); len(said) != 2 ||
		!strings.HasPrefix(said[0], "Your session has ended") || !strings.HasPrefix(said[1], "You are now") {
		t.Errorf("screen readers say %q", said)
	}
}

// Firefox sends the same headers for a download as for a page, and other ones than Chromium through a service worker.
func TestFirefoxSavesPagesUnchanged(t *testing.T) {
	kit.Long(t) // not parallel: see TestFirefox
	d := sso.Deploy(t, sso.WebService("app", startApplication(t, serveOffice), ""), "", "")
	b := d.Firefox(t)
	b.Visit(t, d.Site("app", "/"))
	b.PassProvider(t, d, "alice")
	b.Await(t, bodyText, "Editor")

	save := func(name string) {
		b.Eval(t, fmt.Sprintf("Object.assign(document.createElement('a'), {href: '/a%%20%s', download: %[1]q}).click()", name))
		var saved []byte
		kit.Eventually(t, "the file is saved", func() bool {
			saved, _ = os.ReadFile(filepath.Join(b.Downloads(), name))
			return len(saved) >= len(editor)
		})
		if string(saved) != editor {
			t.Errorf("%s has %s", name, saved)
		}
	}
	save("direct.html")

	b.Eval(t, "navigator.serviceWorker.register('/forward.js').then(() => navigator.serviceWorker.ready)")
	b.Visit(t, d.Site("app", "/second"))
	b.Await(t, "[location.pathname, document.readyState, !!navigator.serviceWorker.controller, "+hasScript+"]",
		"/second,complete,true,true")
	save("forwarded.html")
}
