// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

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

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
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

func webService(name, upstream, more string) string {
	return fmt.Sprintf("  - {name: %s, protocol: http, host: %[1]s.curfew.test, upstream: %q, allow: 'true'%s}\n",
		name, upstream, more)
}

const installWorker = "navigator.serviceWorker.register('/sw.js').then(() => navigator.serviceWorker.ready)" +
	".then(() => !!navigator.serviceWorker.controller)"

func TestPageAndItsAPI(t *testing.T) {
	t.Parallel()
	app := startShop(t, "")
	d := deploy(t, webService("shop", app, "")+webService("api", app, ", trusted_origins: []"), "", "")
	d.config.Services = strings.Replace(d.config.Services, "[]", fmt.Sprintf("[%q]", d.site("shop", "")), 1)
	d.reconfigure(t, "", "")
	b, link := d.browser(t), d.site("shop", "/cart?"+strings.Repeat("&", 16<<10-len("/cart?"))+"#total")
	b.visit(t, link)
	b.passProvider(t, d, "alice")
	b.await(t, "location.href + ' is the address'", link+" is the address")
	b.await(t, fmt.Sprintf("fetch(%q, {method: 'PUT', credentials: 'include'}).then(r => r.text())",
		d.site("api", "/")), "PUT of alice")
	if r := d.agent.MustCurfew(t, "kill", "--service", "api"); !strings.Contains(r.Stdout, "1 session") {
		t.Errorf("kill: %+v", r)
	}
	b.do(t, chromedp.Reload())
	b.await(t, "document.querySelector('a')?.hash", "#total")
}

func TestServiceWorkerDoesNotKeepTheUserOut(t *testing.T) {
	t.Parallel()
	d := deploy(t, webService("shop", startShop(t, ""), ""), "", "")
	b := d.browser(t)
	b.visit(t, d.site("shop", "/"))
	b.passProvider(t, d, "alice")
	b.await(t, installWorker, "true")
	d.agent.MustCurfew(t, "kill", "--subject", "alice")
	b.do(t, chromedp.Reload()) // from the cache; the browser then looks for a new worker
	b.eval(t, `new Promise(resolve => { // polling would put that off
		const check = () => fetch("/cached").then(r => r.status == 401 && resolve());
		navigator.serviceWorker.oncontrollerchange = check;
		check();
	})`)
	b.do(t, chromedp.Reload())
	b.await(t, bodyText, "Your session has ended")
	b.do(t, chromedp.Click(chromedp.CSS("main a")))
	b.passProvider(t, d, "alice")
	b.await(t, bodyText, "GET of alice")
}

func TestBarSignsInBesideAServiceWorker(t *testing.T) {
	t.Parallel()
	d := deploy(t, webService("shop", startShop(t, `<script src="/.curfew/bar.js"></script>`), ""), "", "")
	b := d.browser(t)
	b.visit(t, d.site("shop", "/"))
	b.passProvider(t, d, "alice")
	b.await(t, installWorker, "true")
	b.await(t, "navigator.serviceWorker.getRegistration('/.curfew/').then(r => r.active.scriptURL)", "/.curfew/")
	d.agent.MustCurfew(t, "kill", "--subject", "alice", "--reason", "<b>lost</b>")
	b.await(t, barText, `"<b>lost</b>"`)
	window := b.pressInBar(t, "Sign in again")
	window.passProvider(t, d, "alice")
	window.await(t, bodyText, "You are signed in")
	b.await(t, barText, "no bar")
}

// A tab that has waited too long at the provider, or whose user has declined, still finds its page.
func TestErrorLeadsBackToThePage(t *testing.T) {
	t.Parallel()
	d := deploy(t, webService("shop", startShop(t, ""), ""), "", "")
	b, link := d.browser(t), d.site("shop", "/cart?a=1#total")
	b.visit(t, link)
	b.do(t, chromedp.Click(chromedp.CSS("a[href$='/abort']")))
	b.await(t, bodyText, "Try again")
	b.do(t, chromedp.Click(chromedp.CSS("main a")))
	b.passProvider(t, d, "alice")
	b.await(t, "location.href", link)
	b.visit(t, d.site("shop", "/.curfew/sign-out"))
	b.await(t, bodyText, "Signed out")
}

func TestFrontPageInChromium(t *testing.T) {
	t.Parallel()
	d := deploy(t, webService("shop", startShop(t, ""), "")+
		fmt.Sprintf("  - {name: orders-db, protocol: postgres, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))+
		fmt.Sprintf("  - {name: payroll, upstream: %q, allow: 'false'}\n", peers.StartEcho(t)), "", "")
	terminal := &user{agent: d.agent, home: t.TempDir(), name: "alice"}
	if r := terminal.loginOnceReached(t); r.Code != 0 {
		t.Fatalf("login: %+v", r)
	}
	b := d.browser(t)
	b.do(t, chromedp.Navigate("https://"+d.agent.Gateway+"/"), chromedp.Click(chromedp.CSS("main a")))
	b.passProvider(t, d, "alice")
	b.await(t, bodyText, "orders-db")
	b.screenshot(t, "front-page", "light")
	b.size(t, 390, 900)
	b.screenshot(t, "front-page-phone", "dark")
	if wide := b.eval(t, "document.documentElement.scrollWidth > 390"); wide != "false" ||
		strings.Contains(b.eval(t, bodyText), "payroll") {
		t.Errorf("too wide: %s, or it shows too much: %s", wide, b.eval(t, bodyText))
	}
	b.do(t, chromedp.Click(chromedp.CSS("form a")))
	if n := b.passProvider(t, d, "alice"); n != 1 {
		t.Errorf("%d passwords for the extension", n)
	}
	b.do(t, chromedp.Click(chromedp.CSS("button[name=everywhere]")))
	b.await(t, bodyText, "All your sessions have ended")
	if list, err := d.agent.Control.Sessions(t.Context(), "alice", false); err != nil || len(list) != 0 {
		t.Errorf("sessions that are left: %+v, %v", list, err)
	}
}

// Editors often live in a frame.
func TestKeysInAFrameAreActivity(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `<!doctype html><body style="margin: 0">Editor
			<iframe sandbox style="position: fixed; inset: 0; width: 100%; height: 100%"
			srcdoc="<textarea style='width: 100%; height: 90vh'></textarea>"></iframe>`)
	}))
	t.Cleanup(app.Close)
	d := deploy(t, webService("editor", app.Listener.Addr().String(), ", warning_bar: true"), "",
		"sessions: {idle_timeout: 15s}\n")
	b := d.browser(t)
	b.visit(t, d.site("editor", "/"))
	b.passProvider(t, d, "alice")
	b.await(t, "document.readyState + "+bodyText, "completeEditor")
	harness.Eventually(t, "the focus in the frame", func() error {
		if b.do(t, chromedp.MouseClickXY(200, 200)); b.eval(t, "document.activeElement.tagName") != "IFRAME" {
			return errors.New("it is elsewhere")
		}
		return nil
	})
	stopTyping := b.keepTyping(t)
	d.outliveIdleTimeout(t)
	stopTyping()
	b.await(t, barText, "it was idle for too long")
}

// With HTTP/2, a page sends all its requests at once.
func TestPageWaitsAtTheLimitOfItsSession(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(100 * time.Millisecond) // a slow application
		io.WriteString(w, "Slow")
	}))
	t.Cleanup(app.Close)
	d := deploy(t, webService("slow", app.Listener.Addr().String(), ""), "", "sessions: {connections: 6}\n")
	b := d.browser(t)
	b.visit(t, d.site("slow", "/"))
	b.passProvider(t, d, "alice")
	b.await(t, bodyText, "Slow")
	if got := b.eval(t, `Promise.all(Array.from({length: 40}, (_, i) => fetch("/" + i).then(r => r.status)))
		.then(all => [...new Set(all)])`); got != "200" {
		t.Errorf("statuses: %s", got)
	}
}
