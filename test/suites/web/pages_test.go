// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// shellWorker answers every page from its cache, as the workers of single-page applications do.
const shellWorker = `
addEventListener("install", e => e.waitUntil(caches.open("a").then(c => c.add("/")).then(() => skipWaiting())));
addEventListener("activate", e => e.waitUntil(clients.claim()));
addEventListener("fetch", e => {
	if (e.request.mode == "navigate" || e.request.url.endsWith("/cached")) e.respondWith(caches.match("/"));
});`

// startShop starts an application with a service worker and a strict policy. It is also its own API.
func startShop(t *testing.T, head string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'self'; connect-src https:")
		w.Header().Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
		w.Header().Set("Access-Control-Allow-Credentials", "true")
		if r.URL.Path == "/sw.js" {
			w.Header().Set("Content-Type", "text/javascript")
			io.WriteString(w, shellWorker)
			return
		}
		fmt.Fprintf(w, "<!doctype html>%s<title>Shop</title>%s of %s", head, r.Method, r.Header.Get("X-Curfew-User"))
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

const installWorker = "navigator.serviceWorker.register('/sw.js').then(() => navigator.serviceWorker.ready)" +
	".then(() => !!navigator.serviceWorker.controller)"

func TestPageAndItsAPI(t *testing.T) {
	t.Parallel()
	app := startShop(t, "")
	d := sso.Deploy(t, sso.WebService("shop", app, "")+sso.WebService("api", app, ", trusted_origins: []"), "", "")
	d.Config.Services = strings.Replace(d.Config.Services, "[]", fmt.Sprintf("[%q]", d.Site("shop", "")), 1)
	d.Reconfigure(t, "", "")
	b, link := d.Browser(t), d.Site("shop", "/cart?"+strings.Repeat("&", 16<<10-len("/cart?"))+"#total")
	b.Visit(t, link)
	b.PassProvider(t, d, "alice")
	b.Await(t, "location.href + ' is the address'", link+" is the address")
	b.Await(t, fmt.Sprintf("fetch(%q, {method: 'PUT', credentials: 'include'}).then(r => r.text())",
		d.Site("api", "/")), "PUT of alice")
	kit.Eventually(t, "the log says that the page's calls count", func() bool {
		return strings.Contains(d.Agent.Log(), "idle_ignore: [/]")
	})
	if r := d.Agent.MustCurfew(t, "kill", "--service", "api"); !strings.Contains(r.Stdout, "1 session") {
		t.Errorf("kill: %+v", r)
	}
	b.Do(t, chromedp.Reload())
	b.Await(t, "document.querySelector('a')?.hash", "#total")
}

func TestServiceWorkerDoesNotKeepTheUserOut(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	d := sso.Deploy(t, sso.WebService("shop", startShop(t, ""), ""), "", "")
	b := d.Browser(t)
	b.Visit(t, d.Site("shop", "/"))
	b.PassProvider(t, d, "alice")
	b.Await(t, installWorker, "true")
	d.Agent.MustCurfew(t, "kill", "--subject", "alice")
	b.Do(t, chromedp.Reload()) // from the cache; the browser then looks for a new worker
	b.Eval(t, `new Promise(resolve => { // polling would put that off
		const check = () => fetch("/cached").then(r => r.status == 401 && resolve());
		navigator.serviceWorker.oncontrollerchange = check;
		check();
	})`)
	b.Do(t, chromedp.Reload())
	b.Await(t, bodyText, "Your session has ended")
	b.Do(t, chromedp.Click(chromedp.CSS("main a")))
	b.PassProvider(t, d, "alice")
	b.Await(t, bodyText, "GET of alice")
}

func TestBarSignsInBesideAServiceWorker(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	d := sso.Deploy(t, sso.WebService("shop", startShop(t, `<script src="/.curfew/bar.js"></script>`), ""), "", "")
	b := d.Browser(t)
	b.Visit(t, d.Site("shop", "/"))
	b.PassProvider(t, d, "alice")
	b.Await(t, installWorker, "true")
	b.Await(t, "navigator.serviceWorker.getRegistration('/.curfew/').then(r => r.active.scriptURL)", "/.curfew/")
	d.Agent.MustCurfew(t, "kill", "--subject", "alice", "--reason", "<b>lost</b>")
	b.Await(t, barText, `"<b>lost</b>"`)
	b.Holds(t, "getComputedStyle(document.documentElement).scrollPaddingBottom != 'auto'") // despite the policy
	window := pressInBar(t, b, "Sign in again")
	window.PassProvider(t, d, "alice")
	window.Await(t, bodyText, "You are signed in")
	b.Await(t, barText, "no bar")
}

// A tab that has waited too long at the provider, or whose user has declined, still finds its page.
func TestErrorLeadsBackToThePage(t *testing.T) {
	t.Parallel()
	d := sso.Deploy(t, sso.WebService("shop", startShop(t, ""), ""), "", "")
	b, link := d.Browser(t), d.Site("shop", "/cart?a=1#total")
	b.Visit(t, link)
	b.Do(t, chromedp.Click(chromedp.CSS("a[href$='/abort']")))
	b.Await(t, bodyText, "Try again")
	b.Do(t, chromedp.Click(chromedp.CSS("main a")))
	b.PassProvider(t, d, "alice")
	b.Await(t, "location.href", link)
	b.Visit(t, d.Site("shop", "/.curfew/sign-out"))
	b.Await(t, bodyText, "Signed out")
}

func TestFrontPageInChromium(t *testing.T) {
	t.Parallel()
	d := sso.Deploy(t, sso.WebService("shop", startShop(t, ""), "")+
		fmt.Sprintf("  - {name: orders-db, protocol: postgres, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))+
		fmt.Sprintf("  - {name: payroll, upstream: %q, allow: 'false'}\n", peers.StartEcho(t)), "", "")
	terminal := sso.NewUser(t, d.Agent, "alice")
	if r := terminal.LoginOnceReached(t); r.Code != 0 {
		t.Fatalf("login: %+v", r)
	}
	b := d.Browser(t)
	b.Do(t, chromedp.Navigate("https://"+d.Agent.Gateway+"/"), chromedp.Click(chromedp.CSS("main a")))
	b.PassProvider(t, d, "alice")
	b.Await(t, bodyText, "orders-db")
	b.Screenshot(t, "front-page", "light")
	b.Size(t, 390, 900)
	b.Screenshot(t, "front-page-phone", "dark")
	if wide := b.Eval(t, "document.documentElement.scrollWidth > 390"); wide != "false" ||
		strings.Contains(b.Eval(t, bodyText), "payroll") {
		t.Errorf("too wide: %s, or it shows too much: %s", wide, b.Eval(t, bodyText))
	}
	b.Do(t, chromedp.Click(chromedp.CSS("form a")))
	if n := b.PassProvider(t, d, "alice"); n != 1 {
		t.Errorf("%d passwords for the extension", n)
	}
	b.Do(t, chromedp.Click(chromedp.CSS("button[name=everywhere]")))
	b.Await(t, bodyText, "All your sessions have ended")
	if list, err := d.Agent.Control.Sessions(t.Context(), "alice", false); err != nil || len(list) != 0 {
		t.Errorf("sessions that are left: %+v, %v", list, err)
	}
}

// Editors often live in a frame.
func TestKeysInAFrameAreActivity(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `<!doctype html><body style="margin: 0">Editor
			<iframe sandbox style="position: fixed; inset: 0; width: 100%; height: 100%"
			srcdoc="<textarea style='width: 100%; height: 90vh'></textarea>"></iframe>`)
	}))
	t.Cleanup(app.Close)
	d := sso.Deploy(t, sso.WebService("editor", app.Listener.Addr().String(), ""), "",
		"sessions: {idle_timeout: 15s}\n")
	b := d.Browser(t)
	b.Visit(t, d.Site("editor", "/"))
	b.PassProvider(t, d, "alice")
	b.Await(t, "document.readyState + "+bodyText, "completeEditor")
	harness.Eventually(t, "the focus in the frame", func() error {
		b.Do(t, chromedp.MouseClickXY(200, 200))
		if b.Eval(t, "document.activeElement.tagName") != "IFRAME" {
			return errors.New("it is elsewhere")
		}
		return nil
	})
	stopTyping := keepTyping(t, b)
	outliveIdleTimeout(t, d)
	stopTyping()
	b.Await(t, barText, "it was idle for too long")
}

// With HTTP/2, a page sends all its requests at once.
func TestPageWaitsAtTheLimitOfItsSession(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(100 * time.Millisecond) // a slow application
		io.WriteString(w, "Slow")
	}))
	t.Cleanup(app.Close)
	d := sso.Deploy(t, sso.WebService("slow", app.Listener.Addr().String(), ""), "", "sessions: {connections: 6}\n")
	b := d.Browser(t)
	b.Visit(t, d.Site("slow", "/"))
	b.PassProvider(t, d, "alice")
	b.Await(t, bodyText, "Slow")
	if got := b.Eval(t, `Promise.all(Array.from({length: 40}, (_, i) => fetch("/" + i).then(r => r.status)))
		.then(all => [...new Set(all)])`); got != "200" {
		t.Errorf("statuses: %s", got)
	}
}
