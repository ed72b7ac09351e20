// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/oauth2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

func TestReusedAuthenticationIsRefusedWithATimeToRetry(t *testing.T) {
	for _, tc := range []struct {
		profile          string
		age              time.Duration
		inBrowser, retry bool
	}{
		{"authentik", 4 * time.Second, false, true},
		{"authentik", 4 * time.Second, true, true},
		{"lemonldap", 4 * time.Second, false, true},
		{"authentik", time.Minute, false, false},
		{"standard", 4 * time.Second, false, false},
	} {
		began := time.Now()
		r := newEndedRig(t, pastEnd{reason: session.ReasonKilled})
		fakeprovider.Reconfigure(t, r.openid, func(c *openid.Config) { c.Profile = tc.profile })
		asked := r.openPage(t, requirement{}.withPrompt(began))

		lg := r.pending.byKey[alice]
		lg.since = began
		if tc.inBrowser {
			lg.redirect.trip = &trip{}
		}
		answerWith(t, r.provider, asked, func(c object) { c["auth_time"] = began.Add(-tc.age).Unix() })

		answer, err := r.comeBack(t, asked)
		told := answer.Get("error_description")
		if page, ok := errors.AsType[*api.Error](err); ok {
			told = page.Hint
		}
		if answer.Has("code") || (err != nil) != tc.inBrowser || strings.Contains(told, "try again in ") != tc.retry {
			t.Errorf("%+v: %q, %v", tc, told, err)
		}
	}
}

// The verifier also outlives an upgrade.
func TestDeviceFlowWithPKCE(t *testing.T) {
	const description = "Missing parameter: code_challenge_method"

	for _, profile := range []string{"keycloak", "standard"} {
		d := startDevices(t)
		fakeprovider.Reconfigure(t, d.openid, func(c *openid.Config) { c.Profile = profile })

		var challenge, verifier string
		start := d.provider.Device
		d.provider.Device = func(w http.ResponseWriter, r *http.Request) {
			challenge = r.FormValue("code_challenge")
			if r.FormValue("code_challenge_method") != "S256" {
				http.Error(w, `{"error":"invalid_request","error_description":"`+description+`"}`, http.StatusBadRequest)
				return
			}
			start(w, r)
		}
		poll := d.provider.Token
		d.provider.Token = func(w http.ResponseWriter, r *http.Request) {
			verifier = r.FormValue("code_verifier")
			poll(w, r)
		}

		s := d.begin(t)
		next := newRig(t, d.openid)
		carried, err := d.TakeSignIns()
		if err := errors.Join(err, next.ResumeSignIns(carried)); err != nil {
			t.Fatal(err)
		}

		next.advance(time.Minute)
		_, pending, err := next.logins.pollDevice(t.Context(), alice, s.Login)
		if err != nil || pending != nil || oauth2.S256ChallengeFromVerifier(verifier) != challenge {
			t.Errorf("%s: %+v, %v; verifier %q for %q", profile, pending, err, verifier, challenge)
		}
	}
}

func TestRefusedDeviceFlowIsNoOutage(t *testing.T) {
	for status, want := range map[int]string{400: "refused the device code sign-in", 403: "refused the device code sign-in", 503: "cannot be reached"} {
		r, f := fakeRig(t)
		f.Device = func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }

		_, err := r.beginDevice(t.Context(), alice, netip.IPv6Loopback(), api.DeviceRequest{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%d: %v", status, err)
		}
	}
}
