// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

const frontPage = gatewayURL + "/"

func TestFrontPageLeadsWithServicesInPlainWords(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.provider.Token = func(w http.ResponseWriter, r *http.Request) {
		_, nonce, _ := strings.Cut(r.PostFormValue("code"), " ")
		anHourAgo := func(claims object) { claims["auth_time"] = time.Now().Add(-time.Hour).Unix() }
		fakeprovider.WriteTokens(w, 1, b.provider.IDToken(t, nonce, anHourAgo))
	}
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	for _, tc := range []struct {
		require api.Require
		want    string
	}{
		{api.Require{ACR: []string{"gold"}}, "requires a second factor"},
		{api.Require{AMR: []string{"otp"}}, "requires a second factor"},
		{api.Require{MaxAge: api.Seconds(time.Minute)}, "requires a recent sign-in"},
	} {
		b.shopRequires = &tc.require
		text := b.open(frontPage).is(t, frontPage)
		first, _, _ := strings.Cut(text, "You are signed in")
		if !strings.Contains(first, tc.want) || strings.Count(text, "(requires") != 1 || strings.Contains(text, "acr is") {
			t.Errorf("%+v: want %q before the session: %s", tc.require, tc.want, text)
		}
	}
}

func TestFrontPageGivesTheReasonOfAKill(t *testing.T) {
	b := newWebRig(t, 0).browser()
	b.signIn(wiki+"/", "alice").is(t, wiki+"/")
	b.table.EndNow(b.live("alice"), session.End{Reason: session.ReasonKilled, Message: "<b>stolen", At: time.Now()})
	text := b.open(frontPage).is(t, frontPage)
	if !strings.Contains(text, "&lt;b&gt;stolen") || strings.Contains(text, "wiki") {
		t.Errorf("no reason, or still services: %s", text)
	}
	if text := b.browser().open(frontPage).is(t, frontPage); strings.Contains(text, "stolen") {
		t.Errorf("a stranger reads the reason: %s", text)
	}
}

func TestLockedUserReadsTheReasonInTheBrowser(t *testing.T) {
	r := newWebRig(t, 0)
	lock := session.Lock{ID: "a", Name: "alice",
		End: session.End{Reason: session.ReasonLocked, Message: "<b>on leave", At: time.Now()}}
	for _, cutoff := range lock.Cutoffs(r.table.Origin(), r.clock.Boot()) {
		if _, _, err := r.table.Raise(cutoff); err != nil {
			t.Fatal(err)
		}
	}
	for _, link := range []string{wiki + "/", gatewayURL + EnterPath("/")} {
		page := r.browser().signIn(link, "alice")
		page.hasAWayOn(t)
		if !strings.Contains(page.Body.String(), "&lt;b&gt;on leave") || len(r.live("alice")) > 0 {
			t.Errorf("%s: no reason, or a session: %s", link, page.Body)
		}
	}
}
