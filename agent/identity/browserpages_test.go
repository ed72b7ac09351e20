// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (s shown) hasAWayOn(t *testing.T) {
	t.Helper()
	if text := s.Body.String(); !strings.Contains(text, "<a href=") || strings.Contains(text, "curfew login") {
		t.Errorf("%.100s has no way on for a browser: %s", s.url, text[max(0, strings.Index(text, "<main")):])
	}
}

func TestErrorPagesHaveAWayOn(t *testing.T) {
	b := newWebRig(t, 0).browser()
	answer := b.answer(b.open(wiki+"/"), "alice")
	b.browser().open(answer).hasAWayOn(t)
	b.open(answer + "&error=access_denied").hasAWayOn(t)
	for _, link := range []string{answer, gatewayURL + "/nothing", gatewayURL + pathStart + "x",
		gatewayURL + pathSignedIn + "?code=x", gatewayURL + pathEnter + "?step=back",
		gatewayURL + pathEnter + "?provider=other", wiki + pathWeb + "nothing", wiki + pathDone} {
		b.open(link).hasAWayOn(t)
	}
}

func (b *webBrowser) askStatus(method, link string, headers ...string) (s api.BrowserStatus) {
	b.t.Helper()
	answer := b.request(method, link, "", headers...)
	if err := json.Unmarshal(answer.Body.Bytes(), &s); err != nil {
		b.t.Fatalf("%s: %v", answer.Body, err)
	}
	return s
}

func TestStatusWarnsAndExplains(t *testing.T) {
	b := newWebRig(t, 0).browser()
	if s := b.askStatus("GET", wiki+pathStatus); s.State != api.StateNone {
		t.Errorf("without a session: %+v", s)
	}
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	b.pass(49 * time.Minute)
	if s := b.askStatus("GET", wiki+pathStatus); s.State != api.StateLive || s.Warning != "" {
		t.Errorf("11 minutes before the end: %+v", s)
	}
	b.pass(2 * time.Minute)
	s := b.askStatus("GET", wiki+pathStatus)
	if s.Warning != api.WarningDeadline || !s.Extendable || s.Left.Duration().Round(time.Minute) != 9*time.Minute {
		t.Errorf("9 minutes before the end: %+v", s)
	}
	b.table.EndNow(b.live("alice"), session.End{Reason: session.ReasonKilled, Message: "lost \u202elaptop"})
	s = b.askStatus("GET", wiki+pathStatus)
	if s.State != api.StateEnded || !strings.Contains(s.Reason, "laptop") || strings.Contains(s.Reason, "\u202e") {
		t.Errorf("after a kill: %+v", s)
	}
}

func TestOnlyReportedInputIsActivity(t *testing.T) {
	b := newWebRig(t, 10*time.Minute).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	b.pass(9 * time.Minute)
	b.askStatus("GET", wiki+pathStatus+"?active=1")
	b.askStatus("POST", wiki+pathStatus+"?active=1", "Sec-Fetch-Site", "same-site")
	b.askStatus("POST", wiki+pathStatus)
	if s := b.askStatus("POST", wiki+pathStatus); s.Warning != api.WarningIdle {
		t.Errorf("after polling, and a report of another site: %+v", s)
	}
	if s := b.askStatus("POST", wiki+pathStatus+"?active=1"); s.State != api.StateLive || s.Warning != "" {
		t.Errorf("after input: %+v", s)
	}
}

func TestFrontPage(t *testing.T) {
	b := newWebRig(t, 30*time.Minute).browser()
	if text := b.open(gatewayURL+"/").is(t, gatewayURL+"/"); strings.Contains(text, "wiki") {
		t.Errorf("a stranger sees services: %s", text)
	}
	text := b.signIn(gatewayURL+EnterPath("/"), "<i>alice").is(t, gatewayURL+"/")
	for _, want := range []string{"&lt;i&gt;alice", `href="` + wiki + `/"`, `href="` + shop + `/"`, "db", "30 min",
		"Extend", "Sign out everywhere", "curfew login agent.example"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing: %s", want, text)
		}
	}
}

func TestSignOutEverywhere(t *testing.T) {
	r := newWebRig(t, 0)
	b, phone := r.browser(), r.browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	phone.signIn(wiki+"/", "alice").is(t, wiki+"/")
	b.request("POST", gatewayURL+pathSignOut, "everywhere=1", "Sec-Fetch-Site", "same-site")
	b.request("POST", wiki+pathSignOut, "everywhere=1", "Sec-Fetch-Site", "same-origin")
	if live := r.live("alice"); len(live) != 2 {
		t.Fatalf("an application has ended sessions: %v are left", live)
	}
	page := b.request("POST", gatewayURL+pathSignOut, "everywhere=1", "Sec-Fetch-Site", "same-origin")
	if live := r.live("alice"); len(live) != 0 || page.Code != http.StatusOK {
		t.Errorf("%v are left: %d %s", live, page.Code, page.Body)
	}
}

func TestSignOutAtOneApplicationEndsAll(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	b.open(shop+"/").is(t, shop+"/")
	b.open(wiki+pathSignOut).is(t, wiki+pathSignOut)
	if status := b.fetch(shop + "/"); status != http.StatusUnauthorized {
		t.Errorf("the other application answers %d", status)
	}
}

// The application's cookie can be missing, or of an earlier session.
func TestSignOutFindsTheSessionOfTheBrowser(t *testing.T) {
	b := newWebRig(t, 0).browser()
	for _, visited := range []bool{false, true} {
		if visited {
			b.signIn(shop+"/", "alice").is(t, shop+"/")
			b.table.EndNow(b.live("alice"), session.End{Reason: session.ReasonKilled})
		}
		b.signIn(wiki+EnterPath("/"), "alice").is(t, wiki+"/")
		if page := b.open(shop + pathSignOut); len(b.live("alice")) != 0 {
			t.Errorf("the session lives after %s", page.Body)
		}
	}
}

func TestSignOutNeedsTheUser(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	for name, value := range map[string]string{"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": "image",
		"Sec-Purpose": "prefetch"} {
		if b.request("GET", wiki+pathSignOut, "", name, value); len(b.live("alice")) != 1 {
			t.Fatalf("a request with %s: %s signs out", name, value)
		}
	}
}

func TestRefusalOfARequestIsNotThatOfTheApplication(t *testing.T) {
	w, why := httptest.NewRecorder(), errors.Join(session.ErrRequestDenied, session.Refuse(session.ReasonDenied, nil))
	newWebRig(t, 0).pages.Refuse(w, httptest.NewRequest("PUT", wiki+"/", nil), why)
	if text := w.Body.String(); w.Code != http.StatusForbidden || !strings.HasPrefix(text, "curfew: policy doesn't") {
		t.Errorf("%d %s", w.Code, text)
	}
}

// The request for the last page of a trip comes from our own script.
func TestTripDoesNotLeadToASignOut(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	for _, to := range []string{pathSignOut, "/a/.." + pathSignOut, "/%2ecurfew/sign-out", pathSignOut + "?a=" + pathDone} {
		b.open(gatewayURL+pathEnter+"?step=back&to="+url.QueryEscape(to)).is(t, gatewayURL+"/")
	}
}
