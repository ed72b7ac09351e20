// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

func TestRequirementParams(t *testing.T) {
	now := time.Now()
	old := session.Identity{ACR: "pwd", AMR: []string{"pwd"}, AuthTime: now.Add(-time.Hour)}
	r, _ := fakeRig(t)
	for _, tc := range []struct {
		name                string
		require             session.Requirement
		acr, maxAge, prompt string
	}{
		{"nothing", session.Requirement{}, "", "", ""},
		{"acr", session.Requirement{ACR: []string{"mfa", "phr"}}, "mfa phr", "", ""},
		{"recent enough", session.Requirement{MaxAge: 2 * time.Hour}, "", "7200", ""},
		{"too old", session.Requirement{MaxAge: 15 * time.Minute}, "", "900", "login"},
		{"has amr", session.Requirement{AMR: []string{"pwd"}}, "", "", ""},
		{"lacks amr", session.Requirement{AMR: []string{"otp"}}, "", "", "login"},
		{"all", session.Requirement{ACR: []string{"mfa"}, AMR: []string{"otp"}, MaxAge: time.Minute}, "mfa", "60", "login"},
	} {
		q := r.openPage(t, newRequirement("db", tc.require, old, now))
		if q.Get("acr_values") != tc.acr || q.Get("max_age") != tc.maxAge || q.Get("prompt") != tc.prompt || q.Get("nonce") == "" || q.Get("code_challenge_method") != "S256" {
			t.Errorf("%s: %v", tc.name, q)
		}
	}
}

// If the provider signs a user in, but not as the service requires, the user gets no session.
func TestRequirementIsChecked(t *testing.T) {
	require := session.Requirement{ACR: []string{"mfa", "phr"}, AMR: []string{"otp"}, MaxAge: 15 * time.Minute}
	now := time.Now().Unix()
	for _, tc := range []struct {
		name   string
		change func(object)
		want   string // in the error for the user; empty: signed in
	}{
		{"as required", func(object) {}, ""},
		{"no acr", func(c object) { delete(c, "acr") }, `acr is ""`},
		{"weaker acr", func(c object) { c["acr"] = "pwd" }, "not one of mfa, phr"},
		{"several acr", func(c object) { c["acr"] = "mfa phr" }, "acr is"},
		{"list of acr", func(c object) { c["acr"] = []string{"mfa"} }, "acr"},
		{"no amr", func(c object) { delete(c, "amr") }, "amr doesn't include otp"},
		{"no auth_time", func(c object) { delete(c, "auth_time") }, "auth_time"},
		{"auth_time is zero", func(c object) { c["auth_time"] = 0 }, "doesn't report when"},
		{"old auth_time", func(c object) { c["auth_time"] = now - 17*60 }, "the limit is 15m0s"},
		{"auth_time within the leeway", func(c object) { c["auth_time"] = now - 15*60 - 50 }, ""},
		{"auth_time in the future", func(c object) { c["auth_time"] = now + 600 }, "future"},
		{"text as auth_time", func(c object) { c["auth_time"] = "now" }, "auth_time"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r, f := fakeRig(t)
			asked := r.openPage(t, newRequirement("db", require, session.Identity{}, time.Now()))
			answerWith(t, f, asked, func(c object) {
				c["acr"], c["amr"], c["auth_time"] = "phr", []string{"pwd", "otp"}, now-60
				tc.change(c)
			})
			answer, err := r.comeBack(t, asked)
			if err != nil {
				t.Fatal(err)
			}
			if tc.want == "" {
				if _, err := r.logins.complete(t.Context(), alice, answer.Get("code")); err != nil {
					t.Errorf("%v, %v", answer, err)
				}
				return
			}
			if answer.Has("code") || !strings.Contains(answer.Get("error_description"), tc.want) {
				t.Errorf("the client gets %v", answer)
			}
			kit.Eventually(t, "the revocations", func() bool { return f.Revoked.Load() == 2 })
		})
	}
}

// changedRig returns a rig in which the credential of alice has changed at an instant, which tests may change.
func changedRig(t *testing.T) (*rig, *fakeprovider.Provider, *time.Time) {
	t.Helper()
	r, f := fakeRig(t)
	r.agent.aliceChanged = time.Now().Add(-time.Hour).Truncate(time.Second)
	return r, f, &r.agent.aliceChanged
}

// signedInAt makes the provider say when it has authenticated alice. With the zero time it does not say that.
func signedInAt(at time.Time) func(object) {
	return func(c object) {
		if !at.IsZero() {
			c["auth_time"] = at.Unix()
		}
	}
}

// A user whose credential has changed since the provider has authenticated the user is sent back to the provider once, with new secrets. By then the
// first tokens are revoked.
func TestAuthenticateAgain(t *testing.T) {
	r, f, changed := changedRig(t)
	first := r.openPage(t, newRequirement("db", session.Requirement{ACR: []string{"mfa"}}, session.Identity{}, time.Now()))
	if first.Has("prompt") || first.Has("max_age") {
		t.Errorf("at first: %v", first)
	}
	answerWith(t, f, first, signedInAt(changed.Add(-time.Second)))
	again, err := r.comeBack(t, first)
	if err != nil || again.Get("prompt") != "login" || again.Get("max_age") != "0" || again.Get("acr_values") != "mfa" || again.Get("redirect_uri") != first.Get("redirect_uri") {
		t.Fatalf("%v, %v", again, err)
	}
	if f.Revoked.Load() != 2 {
		t.Errorf("%d tokens are revoked", f.Revoked.Load())
	}
	for _, secret := range []string{"state", "nonce", "code_challenge"} {
		if again.Get(secret) == "" || again.Get(secret) == first.Get(secret) {
			t.Errorf("%s is the same", secret)
		}
	}
	if _, err := r.comeBack(t, first); !errors.Is(err, errLoginGone) {
		t.Errorf("the first state: %v", err)
	}
	if _, err := r.logins.callback(t.Context(), callbackRequest{code: "code", state: again.Get("state"),
		browsers: []string{"another"}}); !errors.Is(err, errOtherBrowser) {
		t.Errorf("another browser: %v", err)
	}
	r.logins.mu.Lock()
	if len(r.pending.byKey) != 1 || len(r.pending.bySecret) != 2 || r.pending.started.Len()+r.pending.opened.Len() != 1 {
		t.Errorf("one sign-in has %d secrets", len(r.pending.bySecret))
	}
	r.logins.mu.Unlock()
	answerWith(t, f, again, func(c object) { c["acr"], c["auth_time"] = "mfa", time.Now().Unix() })
	answer, err := r.comeBack(t, again)
	if err != nil || !answer.Has("code") {
		t.Fatalf("%v, %v", answer, err)
	}
	if _, err := r.logins.complete(t.Context(), session.Key{2}, answer.Get("code")); !errors.Is(err, errCodeInvalid) {
		t.Errorf("another key: %v", err)
	}
	if r.counts.Of(EventFreshRequested) != 1 || r.counts.Of(EventFreshRefused) != 0 {
		t.Errorf("counted %v", r.counts)
	}
}

func TestAuthTimeAfterAChange(t *testing.T) {
	const again, signedIn = "sent back", "" // otherwise: in the error for the user
	for name, tc := range map[string]struct {
		first, second string
		at, then      time.Duration // auth_time after the change; zero: missing
	}{
		"long before, and again":          {again, "credentials changed at", -time.Hour, -time.Second},
		"missing":                         {again, "auth_time", 0, 0},
		"a minute after":                  {signedIn, signedIn, time.Minute, 0},
		"less, which may be before":       {again, signedIn, 59 * time.Second, time.Second},
		"at the same time, when asked to": {again, signedIn, -time.Second, 1},
		"in the future":                   {again, "in the future", 3 * time.Hour, 3 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			r, f, changed := changedRig(t)
			at := func(d time.Duration) time.Time {
				if d == 0 {
					return time.Time{}
				}
				return changed.Add(d)
			}
			asked := r.openPage(t, requirement{})
			answerWith(t, f, asked, signedInAt(at(tc.at)))
			answer, err := r.comeBack(t, asked)
			if err != nil {
				t.Fatal(err)
			}
			want := tc.first
			if want == again {
				if answer.Get("max_age") != "0" {
					t.Fatalf("not sent back: %v", answer)
				}
				answerWith(t, f, answer, signedInAt(at(tc.then)))
				if answer, err = r.comeBack(t, answer); err != nil {
					t.Fatal(err)
				}
				want = tc.second
			}
			if want != signedIn {
				if answer.Get("error") != "not_fresh" || !strings.Contains(answer.Get("error_description"), want) || answer.Has("code") {
					t.Errorf("the client gets %v", answer)
				}
				kit.Eventually(t, "the revocations", func() bool { return f.Revoked.Load() == 4 })
				return
			}
			if _, err := r.logins.complete(t.Context(), alice, answer.Get("code")); err != nil {
				t.Errorf("%v, %v", answer, err)
			}
		})
	}
}

// The credential can also change between the provider's answer and the session.
func TestCredentialChangesAtTheLastMoment(t *testing.T) {
	r, f, changed := changedRig(t)
	at := *changed
	*changed = time.Time{}
	asked := r.openPage(t, requirement{})
	answerWith(t, f, asked, signedInAt(at.Add(-time.Second)))
	answer, err := r.comeBack(t, asked)
	if err != nil || !answer.Has("code") {
		t.Fatal(answer, err)
	}
	*changed = at
	var e *api.Error
	if _, err := r.logins.complete(t.Context(), alice, answer.Get("code")); !errors.As(err, &e) || e.Code != api.CodeForbidden || !strings.Contains(e.Hint, "curfew login") || len(r.sessions.all()) != 0 {
		t.Errorf("%v", err)
	}
	kit.Eventually(t, "the revocations", func() bool { return f.Revoked.Load() == 2 })
}

// A user with a code cannot be sent back to the provider, and must use a browser.
func TestCredentialHasChangedWithACode(t *testing.T) {
	r, f, _ := changedRig(t)
	d := newDevices(t, r, f)
	started := d.begin(t)
	r.advance(time.Minute)
	var e *api.Error
	if _, _, err := r.logins.pollDevice(t.Context(), alice, started.Login); !errors.As(err, &e) || !strings.Contains(e.Message, "auth_time") || !strings.Contains(e.Hint, "browser") || len(r.sessions.all()) != 0 {
		t.Errorf("%v", err)
	}
	kit.Eventually(t, "the revocations", func() bool { return f.Revoked.Load() == 2 })
}

func TestRequirementOfAService(t *testing.T) {
	services := []api.Service{{Name: "db"}, {Name: "safe", Require: &api.Require{ACR: []string{"mfa"}}}}
	if r, err := requirementOf("safe", services, session.Identity{}, time.Now()); err != nil || r.service != "safe" || !slices.Equal(r.ACR, []string{"mfa"}) {
		t.Errorf("%+v, %v", r, err)
	}
	var e *api.Error
	if _, err := requirementOf("other", services, session.Identity{}, time.Now()); !errors.As(err, &e) || e.Code != api.CodeNotFound || e.Hint != "available services: db, safe" {
		t.Errorf("another service: %v", err)
	}
}
