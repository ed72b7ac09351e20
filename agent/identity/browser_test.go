// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestBrowserHasOneSession(t *testing.T) {
	b := newWebRig(t, 0).browser()
	first := b.signIn(wiki+"/a", "alice").is(t, wiki+"/a")
	if second := b.open(shop+"/b").is(t, shop+"/b"); second != first || len(b.live("alice")) != 1 {
		t.Fatalf("sessions %s and %s, of %v", first, second, b.live("alice"))
	}
	b.table.EndNow(b.live("alice"), session.End{Reason: session.ReasonKilled})
	for _, link := range []string{wiki, shop, shopAPI} {
		if status := b.fetch(link + "/"); status != http.StatusUnauthorized {
			t.Errorf("%s answers %d after the kill", link, status)
		}
	}
	if status := b.fetch(gatewayURL + "/v1/services"); status != http.StatusForbidden {
		t.Errorf("the gateway answers %d after the kill", status)
	}
}

// An application knows, or can choose, the cookie of its own host. It must be of no use on any other.
func TestCookieIsForOneHost(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	paths := map[string]string{"wiki.test": wiki + "/", "shop.test": shop + "/",
		"agent.example": gatewayURL + "/v1/services"}
	for _, from := range []string{"wiki.test", "agent.example"} {
		for host, link := range paths {
			thief := b.browser()
			thief.jar[host] = map[string]string{sessionCookie: b.sessionCookie(from)}
			if opens := thief.fetch(link) == http.StatusOK; opens != (host == from) {
				t.Errorf("the cookie of %s opens %s: %t", from, host, opens)
			}
		}
	}
}

// Applications and operators see the key and the ID of a session. They make no cookie.
func TestCookieCannotBeMadeFromTheSession(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	s, _ := b.table.ByID(b.live("alice")[0])
	forged, thief := newCookieSigner(s.Key), b.browser()
	thief.jar["wiki.test"] = map[string]string{sessionCookie: forged.ValueFor("wiki.test")}
	thief.jar["agent.example"] = map[string]string{sessionCookie: forged.Value()}
	if thief.fetch(wiki+"/") == http.StatusOK || thief.fetch(gatewayURL+"/v1/services") == http.StatusOK {
		t.Error("a cookie with the session's key opens it")
	}
}

func TestRenewalChangesAllCookies(t *testing.T) {
	for _, at := range []string{wiki, gatewayURL} {
		b := newWebRig(t, 0).browser()
		b.signIn(wiki+"/", "alice").is(t, wiki+"/")
		b.open(shop+"/").is(t, shop+"/")
		thief := b.copy()
		b.pass(55 * time.Minute)
		asked := b.open(at + SignInPath("/"))
		if prompt := queryOf(t, asked.url).Get("prompt"); !strings.Contains(prompt, "login") {
			t.Errorf("an extension at %s asks with prompt=%q", at, prompt)
		}
		b.open(b.answer(asked, "alice")).is(t, at+"/")
		if thief.fetch(wiki+"/") != http.StatusOK { // requests under way have the old cookie, too
			t.Errorf("at %s: the old cookie ends before its deadline", at)
		}
		thief.open(wiki+EnterPath("/")).is(t, wiki+"/") // the old cookie of the gateway makes only old cookies
		b.pass(10 * time.Minute)
		for _, link := range []string{wiki + "/", shop + "/", shopAPI + "/", gatewayURL + "/v1/services"} {
			if mine, copied := b.fetch(link), thief.fetch(link); mine != http.StatusOK || copied == http.StatusOK {
				t.Errorf("extended at %s: %s answers %d, and %d to the copy", at, link, mine, copied)
			}
		}
	}
}

// A weaker session would lose its connections to the other application.
func TestRenewalKeepsAStepUp(t *testing.T) {
	for _, at := range []string{wiki, gatewayURL} {
		b := newWebRig(t, 0).browser()
		b.shopRequires, b.acr = &api.Require{ACR: []string{"mfa"}}, "mfa"
		b.signIn(shop+"/", "alice").is(t, shop+"/")
		b.open(wiki+"/").is(t, wiki+"/")
		before, asked := b.live("alice")[0], b.open(at+SignInPath("/"))
		if q := queryOf(t, asked.url); q.Get("acr_values") != "mfa" || !strings.Contains(q.Get("prompt"), "login") {
			t.Errorf("an extension at %s asks for %v", at, q)
		}
		b.acr = "password"
		if page := b.open(b.answer(asked, "alice")); page.Code != http.StatusForbidden || b.live("alice")[0] != before {
			t.Errorf("a weaker sign-in has replaced the session: %d", page.Code)
		}
	}
}

// The provider can grant a step-up without a password.
func TestStepUpIsNoRenewal(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	first, _ := b.table.ByID(b.live("alice")[0])
	b.pass(30 * time.Minute)
	b.shopRequires, b.acr = &api.Require{ACR: []string{"mfa"}}, "mfa"
	b.signIn(shop+"/", "alice").is(t, shop+"/")
	if s, _ := b.table.ByKey(first.Key); s.Identity.ACR != "mfa" || s.Until.Sub(first.Until) > time.Second {
		t.Errorf("with acr %q, the deadline has moved by %v", s.Identity.ACR, s.Until.Sub(first.Until))
	}
}

func TestSignInFromTheBarServesAllOpenTabs(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	b.open(shop+"/").is(t, shop+"/")
	b.table.EndNow(b.live("alice"), session.End{Reason: session.ReasonKilled})
	b.signIn(wiki+EnterPath(pathDone), "alice").is(t, wiki+pathDone)
	if status := b.fetch(shop + "/"); status != http.StatusOK {
		t.Errorf("the other application answers %d", status)
	}
}

// After a sign-out, the next session of a browser can have the same key.
func TestOldCookieDoesNotOpenTheNextSession(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	thief := b.copy()
	b.signIn(wiki+SignInPath("/"), "alice").is(t, wiki+"/")
	b.open(gatewayURL+pathSignOut).is(t, gatewayURL+pathSignOut)
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	if thief.fetch(wiki+"/") == http.StatusOK || thief.fetch(gatewayURL+"/v1/services") == http.StatusOK {
		t.Error("the cookie of an ended session opens the next one")
	}
}

// Each tab begins before any has got a cookie, and all finish before any has got the session cookie.
func TestTabsSignInAtOnce(t *testing.T) {
	b := newWebRig(t, 0).browser()
	var pages, answers []string
	for i := range 30 {
		tab := b.browser()
		pages = append(pages, fmt.Sprintf("%s/page/%d", []string{wiki, shop}[i%2], i))
		answers = append(answers, tab.answer(tab.open(pages[i]), "alice"))
		b.take(tab)
	}
	tabs, results := make([]*webBrowser, len(pages)), make([]shown, len(pages))
	var running sync.WaitGroup
	for i := range pages {
		tabs[i] = b.copy()
		running.Go(func() { results[i] = tabs[i].open(answers[i]) })
	}
	running.Wait()
	live := b.live("alice")
	for i, tab := range tabs {
		results[i].is(t, pages[i])
		if id := tab.open(pages[i]).is(t, pages[i]); len(live) != 1 || id != live[0].String() {
			t.Fatalf("tab %d has the session %s, of %v", i, id, live)
		}
	}
}

// Only a renewal asks the provider for a password. So only a renewal may keep websockets open for longer.
func TestLateTabDoesNotExtend(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	first, _ := b.table.ByID(b.live("alice")[0])
	b.pass(30 * time.Minute)
	other := b.browser()
	waiting := other.open(shop + "/")
	b.take(other)
	b.open(b.answer(waiting, "alice")).is(t, shop+"/")
	if s, _ := b.table.ByKey(first.Key); s.ID == first.ID || s.Until.Sub(first.Until) > time.Second {
		t.Errorf("the deadline has moved from %v to %v", first.Deadline, s.Deadline)
	}
	b.signIn(wiki+SignInPath("/"), "alice").is(t, wiki+"/") // Extend works with the first tab's cookie
}

func TestAnotherUserEndsTheSessionOfTheBrowser(t *testing.T) {
	b := newWebRig(t, 0).browser()
	waiting := b.open(shop + "/")
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	bob := b.open(b.answer(waiting, "bob")).is(t, shop+"/")
	if got := b.open(wiki+"/").is(t, wiki+"/"); got != bob || len(b.live("alice")) != 0 {
		t.Errorf("the first application has the session %s, not %s; alice has %v", got, bob, b.live("alice"))
	}
}

func TestLongAddressSurvivesTheSignIn(t *testing.T) {
	for _, unit := range []string{"a", "&", "%2F", "+;=?"} {
		link := shop + "/find?" + strings.Repeat(unit, (16<<10-len("/find?"))/len(unit))
		newWebRig(t, 0).browser().signIn(link, "alice").is(t, link)
	}
}

func TestPageGetsTheCookieOfItsAPI(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	if status := b.fetch(shopAPI + "/"); status != http.StatusUnauthorized {
		t.Errorf("the API answers %d before a page that calls it was opened", status)
	}
	b.open(shop+"/cart?a=1").is(t, shop+"/cart?a=1")
	if status := b.fetch(shopAPI + "/"); status != http.StatusOK {
		t.Errorf("the API answers %d", status)
	}
}

func TestCodeGoesOnlyToConfiguredHosts(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	binding := "&binding=" + hashBinding("any")
	links := []string{"https://wiki.test:9999" + EnterPath("/"), "https://wiki.test" + EnterPath("/")}
	for _, host := range []string{"evil.test", "wiki.test:9999", "wiki.test", "wiki.test:8443@evil.test",
		"wiki.test:8443/x", "shop.test.evil.test", "shop.test:443:1"} {
		for _, name := range []string{"site", "origin", "further"} {
			query := "?" + name + "=" + url.QueryEscape(host) + binding
			links = append(links, gatewayURL+pathEnter+query, wiki+pathSignedInApp+query)
		}
	}
	for _, link := range links {
		if page := b.request("GET", link, ""); page.Code != http.StatusForbidden {
			t.Errorf("%s: %d, to %s", link, page.Code, page.Header().Get("Location"))
		}
	}
}

func TestCodeWorksOnceInOneBrowser(t *testing.T) {
	r := newWebRig(t, 0)
	for name, use := range map[string]func(owner *webBrowser, link string) shown{
		"in another browser": func(_ *webBrowser, link string) shown {
			victim := r.browser()
			victim.open(wiki + "/")
			return victim.open(link)
		},
		"twice": func(owner *webBrowser, link string) shown {
			owner.copy().open(link).is(t, wiki+"/")
			return owner.open(link)
		},
		"at another host": func(owner *webBrowser, link string) shown {
			owner.jar["shop.test"] = owner.jar["wiki.test"]
			return owner.open(strings.Replace(link, wiki, shop, 1))
		},
		"too late": func(owner *webBrowser, link string) shown {
			r.advance(codeTimeout + time.Second)
			defer r.advance(-codeTimeout - time.Second)
			return owner.open(link)
		},
	} {
		owner := r.browser()
		link := owner.openUntil(owner.answer(owner.open(wiki+"/"), "mallory"), pathSignedInApp).url
		page := use(owner, link)
		if page.Code != http.StatusForbidden || page.Header().Get("Set-Cookie") != "" {
			t.Errorf("%s: %d %v", name, page.Code, page.Header())
		}
		page.hasAWayOn(t)
	}
}

func TestSessionOfAnEarlierReleaseGoesOn(t *testing.T) {
	b, secret := newWebRig(t, 0).browser(), randomText()
	s, err := b.table.Create(session.Session{Key: keyOfCookie("wiki.test", secret),
		Identity: session.Identity{Subject: "alice"}}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	b.jar["wiki.test"] = map[string]string{sessionCookie: secret}
	b.jar["shop.test"] = b.jar["wiki.test"]
	if id := b.open(wiki+"/").is(t, wiki+"/"); id != s.ID.String() || b.fetch(shop+"/") == http.StatusOK {
		t.Errorf("the session is %s, and another host answers %d", id, b.fetch(shop+"/"))
	}
}
