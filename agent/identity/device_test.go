// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// devices are sign-ins with a code at a fake provider.
type devices struct {
	*rig
	provider *fakeprovider.Provider
	polls    atomic.Int64                       // that the provider got
	answer   func() (status int, answer object) // to a poll
}

func newDevices(t *testing.T, r *rig, f *fakeprovider.Provider) *devices {
	d := &devices{rig: r, provider: f}
	d.answer = d.signedIn(t, nil)
	f.Device = func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, fakeprovider.JSON(t, object{"device_code": "the device code", "user_code": "ABCD-EFGH", "verification_uri": f.URL + "/enter", "expires_in": 300, "interval": 5}))
	}
	f.Token = func(w http.ResponseWriter, r *http.Request) {
		d.polls.Add(1)
		if r.PostFormValue("grant_type") != "urn:ietf:params:oauth:grant-type:device_code" || r.PostFormValue("device_code") != "the device code" {
			t.Errorf("poll: %v", r.PostForm)
		}
		status, answer := d.answer()
		w.WriteHeader(status)
		if answer != nil {
			fmt.Fprint(w, fakeprovider.JSON(t, answer))
		}
	}
	start := time.Now()
	r.now = func() time.Time { return start.Add(time.Duration(r.ahead.Load())) } // intervals are compared exactly
	return d
}

func startDevices(t *testing.T) *devices {
	r, f := fakeRig(t)
	return newDevices(t, r, f)
}

// signedIn returns the answer after a user has entered the code. Change may change the claims of the ID token.
func (d *devices) signedIn(t *testing.T, change func(object)) func() (int, object) {
	return func() (int, object) {
		claims := d.provider.Claims()
		if change != nil {
			change(claims)
		}
		return 200, object{"access_token": "access", "refresh_token": "refresh", "token_type": "Bearer", "id_token": d.provider.Sign(t, claims)}
	}
}

func errorCode(status int, code string) func() (int, object) {
	return func() (int, object) { return status, object{"error": code, "error_description": "SECRET"} }
}

// begin starts a sign-in of alice.
func (d *devices) begin(t *testing.T) api.DeviceStarted {
	t.Helper()
	s, err := d.beginDevice(t.Context(), alice, netip.MustParseAddr("192.0.2.1"), api.DeviceRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// poll polls a sign-in that cannot be complete yet.
func (d *devices) poll(t *testing.T, s api.DeviceStarted) *api.DevicePending {
	t.Helper()
	_, pending, err := d.logins.pollDevice(t.Context(), alice, s.Login)
	if err != nil || pending == nil {
		t.Fatalf("poll: %+v, %v", pending, err)
	}
	return pending
}

func TestDeviceSignIn(t *testing.T) {
	d := startDevices(t)
	began := d.now()
	s := d.begin(t)
	if s.UserCode != "ABCD-EFGH" || s.VerificationURI != d.provider.URL+"/enter" || s.ExpiresIn.Duration() != 5*time.Minute || s.Interval.Duration() != 5*time.Second {
		t.Errorf("started: %+v", s)
	}
	d.advance(6 * time.Second)
	got, pending, err := d.logins.pollDevice(t.Context(), alice, s.Login)
	if err != nil || pending != nil || got.Identity.Subject != "alice" || got.Method != "device" || got.Key != alice {
		t.Errorf("poll: %+v, %+v, %v", got, pending, err)
	}
	if n := d.sessions.all()[0]; !n.Begun.Equal(began) {
		t.Errorf("begun %v after the code was requested", n.Begun.Sub(began))
	}
	if _, _, err := d.logins.pollDevice(t.Context(), alice, s.Login); codeOf(err) != api.CodeLoginInvalid || len(d.sessions.all()) != 1 {
		t.Errorf("another poll: %v, %d sessions", err, len(d.sessions.all()))
	}
	if p := &d.pending; len(p.byKey)+len(p.bySecret)+p.started.Len() != 0 {
		t.Errorf("left: %+v", p)
	}
}

// A client that polls four times a second must not make the agent poll the provider more often than the provider wants.
func TestDeviceIntervals(t *testing.T) {
	pending, slow, down := errorCode(400, "authorization_pending"), errorCode(400, "slow_down"), errorCode(503, "")
	for _, tc := range []struct {
		name    string
		answers []func() (int, object)
		want    []int // seconds between the polls that the provider gets
		problem bool  // the user is told in the end
	}{
		{"pending", []func() (int, object){pending, pending, pending}, []int{5, 5, 5}, false},
		{"slow_down", []func() (int, object){slow, pending, slow, pending}, []int{5, 10, 10, 15}, false},
		{"down", []func() (int, object){down, down, pending, pending}, []int{5, 10, 20, 5}, false},
		{"down for long", []func() (int, object){down, down, down, down, down, down}, []int{5, 10, 20, 40, 60, 60}, true},
		{"no JSON", []func() (int, object){func() (int, object) { return 400, nil }, pending}, []int{5, 10}, false},
		{"too many requests", []func() (int, object){errorCode(429, ""), pending}, []int{5, 10}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := startDevices(t)
			var gaps []int
			var last int64
			d.answer = func() (int, object) {
				now := d.ahead.Load()
				gaps = append(gaps, int(time.Duration(now-last)/time.Second))
				last = now
				return tc.answers[min(len(gaps), len(tc.answers))-1]()
			}
			s := d.begin(t)
			var told *api.DevicePending
			for len(gaps) < len(tc.want) {
				told = d.poll(t, s)
				d.advance(250 * time.Millisecond)
			}
			if !slices.Equal(gaps, tc.want) || (told.Problem != "") != tc.problem {
				t.Errorf("polled after %v s, want %v; the user is told %+v", gaps, tc.want, told)
			}
		})
	}
}

// Some answers end a sign-in. The user gets the reason, and neither a session nor tokens are left.
func TestDeviceRefusals(t *testing.T) {
	d := startDevices(t)
	answer := func(status int, a object) func() (int, object) { return func() (int, object) { return status, a } }
	for _, tc := range []struct {
		name    string
		answer  func() (int, object)
		code    string
		message string
		revoked int64
	}{
		{"declined", errorCode(400, "access_denied"), api.CodeProviderFailed, "declined", 0},
		{"declined, status 200", errorCode(200, "access_denied"), api.CodeProviderFailed, "declined", 0},
		{"expired", errorCode(400, "expired_token"), api.CodeLoginInvalid, "in time", 0},
		{"unknown client", errorCode(401, "invalid_client"), api.CodeProviderFailed, "401: invalid_client", 0},
		{"used code", errorCode(400, "invalid_grant"), api.CodeProviderFailed, "invalid_grant", 0},
		{"no error code", answer(400, object{}), api.CodeProviderFailed, "no error code", 0},
		{"escape in the error", errorCode(400, "a\x1b[31m"), api.CodeProviderFailed, "provider responded with 400", 0},
		{"nothing", answer(200, object{}), api.CodeProviderFailed, "no ID token", 0},
		{"no ID token", answer(200, object{"access_token": "a", "refresh_token": "r"}), api.CodeProviderFailed, "no ID token", 2},
		{"ID token of somebody else", d.signedIn(t, func(c object) { c["aud"] = "them" }), api.CodeProviderFailed, "audience", 2},
		{"ID token without sub", d.signedIn(t, func(c object) { delete(c, "sub") }), api.CodeProviderFailed, "sub", 2},
		{"ID token of another sign-in", d.signedIn(t, func(c object) { c["nonce"] = "x" }), api.CodeProviderFailed, "nonce", 2},
		{"expired ID token", d.signedIn(t, func(c object) { c["exp"] = time.Now().Unix() - 1 }), api.CodeProviderFailed, "expired", 2},
		{"wrong at_hash", d.signedIn(t, func(c object) { c["at_hash"] = "AAAAAAAAAAAAAAAAAAAAAA" }), api.CodeProviderFailed, "access token", 2},
	} {
		d.answer = tc.answer
		d.provider.Revoked.Store(0)
		s := d.begin(t)
		d.advance(5 * time.Second)
		_, _, err := d.logins.pollDevice(t.Context(), alice, s.Login)
		if codeOf(err) != tc.code || !strings.Contains(err.Error(), tc.message) || strings.ContainsAny(err.Error(), "\x1b") || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: %v", tc.name, err)
		}
		kit.Eventually(t, "the revocations", func() bool { return d.provider.Revoked.Load() == tc.revoked })
		if _, _, err := d.logins.pollDevice(t.Context(), alice, s.Login); codeOf(err) != api.CodeLoginInvalid || len(d.sessions.all()) != 0 {
			t.Errorf("%s: another poll: %v, %d sessions", tc.name, err, len(d.sessions.all()))
		}
	}
}

// A thief of the handle gets no session with it. After the attempt, neither does its owner.
func TestStolenDeviceHandle(t *testing.T) {
	d := startDevices(t)
	s := d.begin(t)
	d.advance(5 * time.Second)
	for _, key := range []session.Key{{2}, alice} {
		if _, _, err := d.logins.pollDevice(t.Context(), key, s.Login); codeOf(err) != api.CodeLoginInvalid {
			t.Errorf("key %v: %v", key[0], err)
		}
	}
	if d.polls.Load() != 0 || len(d.sessions.all()) != 0 {
		t.Errorf("%d polls, %d sessions", d.polls.Load(), len(d.sessions.all()))
	}
	s = d.begin(t)
	if _, err := d.open(s.Login, "browser"); codeOf(err) != api.CodeLoginInvalid {
		t.Errorf("the handle as a link: %v", err)
	}
	if _, err := d.logins.complete(t.Context(), alice, s.Login); codeOf(err) != api.CodeLoginInvalid {
		t.Errorf("the handle as a one-time code: %v", err)
	}
}

// Of many polls at the same time, one goes to the provider, and there is one session.
func TestDevicePollsAtTheSameTime(t *testing.T) {
	d := startDevices(t)
	signedIn, arrived, answer := d.signedIn(t, nil), make(chan struct{}), make(chan struct{})
	d.answer = func() (int, object) {
		close(arrived) // panics at a second request
		<-answer
		return signedIn()
	}
	s := d.begin(t)
	d.advance(5 * time.Second)
	var first sync.WaitGroup
	first.Go(func() {
		if _, pending, err := d.logins.pollDevice(t.Context(), alice, s.Login); err != nil || pending != nil {
			t.Errorf("the first poll: %+v, %v", pending, err)
		}
	})
	<-arrived
	d.poll(t, s)
	close(answer)
	first.Wait()
	if len(d.sessions.all()) != 1 {
		t.Errorf("%d sessions", len(d.sessions.all()))
	}
}

// A client that has hung up gets its session at its next poll. If it does not come back, the tokens are revoked.
func TestDeviceClientHangsUp(t *testing.T) {
	for _, back := range []bool{true, false} {
		d := startDevices(t)
		ctx, hangUp := context.WithCancel(t.Context())
		signedIn := d.signedIn(t, nil)
		d.answer = func() (int, object) { hangUp(); return signedIn() }
		s := d.begin(t)
		d.advance(5 * time.Second)
		if _, pending, err := d.logins.pollDevice(ctx, alice, s.Login); err != nil || pending == nil || len(d.sessions.all()) != 0 {
			t.Errorf("hung up: %+v, %v", pending, err)
		}
		if back {
			if _, pending, err := d.logins.pollDevice(t.Context(), alice, s.Login); err != nil || pending != nil || len(d.sessions.all()) != 1 {
				t.Errorf("back: %+v, %v", pending, err)
			}
			continue
		}
		d.advance(codeTimeout + time.Second)
		d.sweep()
		kit.Eventually(t, "the revocations", func() bool { return d.provider.Revoked.Load() == 2 })
	}
}

func TestDeviceExpiry(t *testing.T) {
	d := startDevices(t)
	s := d.begin(t)
	d.advance(5*time.Minute + time.Second)
	if _, _, err := d.logins.pollDevice(t.Context(), alice, s.Login); !errors.Is(err, errCodeNotEntered) || d.polls.Load() != 0 || len(d.pending.bySecret) != 0 {
		t.Errorf("poll: %v, %d secrets left", err, len(d.pending.bySecret))
	}
}

// If another sign-in replaces this one during a poll, this one creates no session, and its tokens are revoked.
func TestDeviceIsReplacedDuringAPoll(t *testing.T) {
	d := startDevices(t)
	signedIn := d.signedIn(t, nil)
	d.answer = func() (int, object) { d.begin(t); return signedIn() }
	s := d.begin(t)
	d.advance(5 * time.Second)
	if _, _, err := d.logins.pollDevice(t.Context(), alice, s.Login); codeOf(err) != api.CodeLoginInvalid || len(d.sessions.all()) != 0 {
		t.Errorf("poll: %v", err)
	}
	kit.Eventually(t, "the revocations", func() bool { return d.provider.Revoked.Load() == 2 })
}

func TestDeviceStartsAreLimited(t *testing.T) {
	d := startDevices(t)
	requests, refused := 0, 0
	device := d.provider.Device
	d.provider.Device = func(w http.ResponseWriter, r *http.Request) { requests++; device(w, r) }
	for i := range 100 {
		if _, err := d.beginDevice(t.Context(), session.Key{byte(i)}, netip.MustParseAddr("192.0.2.1"), api.DeviceRequest{}); codeOf(err) == api.CodeTooMany {
			refused++
		}
	}
	if requests+refused != 100 || refused < 30 {
		t.Errorf("%d requests to the provider, %d refused", requests, refused)
	}
	if _, err := d.beginDevice(t.Context(), session.Key{200}, netip.MustParseAddr("192.0.2.2"), api.DeviceRequest{}); err != nil {
		t.Errorf("another source: %v", err)
	}
}

func TestDeviceIsSwitchedOff(t *testing.T) {
	d := startDevices(t)
	s := d.begin(t)
	d.advance(time.Minute)
	fakeprovider.Reconfigure(t, d.openid, func(c *openid.Config) { c.Device = false })
	if _, _, err := d.logins.pollDevice(t.Context(), alice, s.Login); codeOf(err) != api.CodeForbidden || !strings.Contains(err.Error(), "disabled") || d.polls.Load() != 0 {
		t.Errorf("poll: %v", err)
	}
	d.provider.Device = nil
	if _, err := d.beginDevice(t.Context(), alice, netip.Addr{}, api.DeviceRequest{}); codeOf(err) != api.CodeForbidden || !strings.Contains(err.Error(), "disabled") {
		t.Errorf("begin: %v", err)
	}
	f := fakeprovider.Start(t)
	f.Discovery = func(doc object) { delete(doc, "device_authorization_endpoint") }
	c := f.Config()
	c.Device = true
	if _, err := newRig(t, fakeprovider.Connect(t, c)).beginDevice(t.Context(), alice, netip.Addr{}, api.DeviceRequest{}); codeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "doesn't support") {
		t.Errorf("a provider without a device flow: %v", err)
	}
}
