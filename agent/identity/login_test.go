// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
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

// The session of a sign-in must say when the sign-in began. If the provider signs the user out meanwhile, the session table refuses the session.
func TestBeginningOfASignIn(t *testing.T) {
	r, f := fakeRig(t)
	before := time.Now()
	asked := r.openPage(t, requirement{})
	opened := time.Now()
	answerWith(t, f, asked, nil)
	answer, err := r.comeBack(t, asked)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.logins.complete(t.Context(), alice, answer.Get("code")); err != nil {
		t.Fatal(err)
	}
	if n := r.sessions.all()[0]; n.Begun.Before(before) || n.Begun.After(opened) || n.Authenticated.Before(opened) {
		t.Errorf("begun %v before the page was open, authenticated %v after", opened.Sub(n.Begun), n.Authenticated.Sub(opened))
	}
}

// twoProviders returns a rig with an honest provider and one of an attacker.
func twoProviders(t *testing.T) (r *rig, honest, evil *fakeprovider.Provider) {
	t.Helper()
	honest, evil = fakeprovider.Start(t), fakeprovider.Start(t)
	a, b := honest.Config(), evil.Config()
	a.Name, b.Name = "honest", "evil"
	return newRig(t, fakeprovider.Connect(t, a, b)), honest, evil
}

func (r *rig) openPageAt(t *testing.T, provider string) callbackRequest {
	t.Helper()
	req := loginRequest
	req.Provider = provider
	started, err := r.begin(alice, netip.Addr{}, req, requirement{})
	if err != nil {
		t.Fatal(err)
	}
	to, err := r.open(lastPart(started.URL), "browser")
	if err != nil {
		t.Fatal(err)
	}
	return callbackRequest{provider: provider, code: "code", state: queryOf(t, to).Get("state"),
		browsers: []string{"browser"}}
}

func (r *rig) nonce() string {
	r.logins.mu.Lock()
	defer r.logins.mu.Unlock()
	return r.pending.byKey[alice].request.Nonce
}

// The mix-up attack without the parameter iss: the answer arrives at the callback of another provider (RFC 9700, section 4.4.2.2), or the other
// provider has signed the ID token.
func TestAnswerOfAnotherProvider(t *testing.T) {
	r, honest, evil := twoProviders(t)
	cb := r.openPageAt(t, "honest")
	wrong := cb
	wrong.provider = "evil"
	if to, err := r.logins.callback(t.Context(), wrong); !errors.Is(err, errLoginGone) {
		t.Errorf("at the callback of another provider: %q, %v", to, err)
	}
	honest.Token = func(w http.ResponseWriter, _ *http.Request) {
		fakeprovider.WriteTokens(w, 1, evil.IDToken(t, r.nonce(), nil))
	}
	if to, err := r.logins.callback(t.Context(), cb); err != nil || !strings.Contains(to, "error=token_refused") || strings.Contains(to, "code=") {
		t.Errorf("with the ID token of another provider: %q, %v", to, err)
	}
}

func TestChoiceOfProvider(t *testing.T) {
	r, _, _ := twoProviders(t)
	var e *api.Error
	if _, err := r.begin(alice, netip.Addr{}, loginRequest, requirement{}); !errors.As(err, &e) || e.Code != api.CodeChooseProvider || !strings.Contains(e.Hint, "honest, evil") {
		t.Errorf("without a name: %v", err)
	}
	req := loginRequest
	req.Provider = "nobody"
	if _, err := r.begin(alice, netip.Addr{}, req, requirement{}); !errors.As(err, &e) || e.Code != api.CodeChooseProvider || !strings.Contains(e.Message, "nobody") {
		t.Errorf("an unknown name: %v", err)
	}
	req.Provider = "evil"
	if started, err := r.begin(alice, netip.Addr{}, req, requirement{}); err != nil || started.Provider != "evil" {
		t.Errorf("%+v, %v", started, err)
	}
}

// Of many callbacks with one state at the same time, one sends its code to the provider.
func TestCallbacksAtTheSameTime(t *testing.T) {
	r, f := fakeRig(t)
	asked := r.openPage(t, requirement{})
	var requests, accepted atomic.Int64
	f.Token = func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		fakeprovider.WriteTokens(w, 1, f.IDToken(t, asked.Get("nonce"), nil))
	}
	var running sync.WaitGroup
	for range 16 {
		running.Go(func() {
			if answer, err := r.comeBack(t, asked); err == nil && answer.Has("code") {
				accepted.Add(1)
			}
		})
	}
	running.Wait()
	if requests.Load() != 1 || accepted.Load() != 1 {
		t.Errorf("%d codes sent to the provider, %d one-time codes issued", requests.Load(), accepted.Load())
	}
}

// If the browser hangs up while the provider issues tokens, these must be revoked.
func TestBrowserHangsUp(t *testing.T) {
	r, f := fakeRig(t)
	asked := r.openPage(t, requirement{})
	ctx, hangUp := context.WithCancel(t.Context())
	f.Token = func(w http.ResponseWriter, req *http.Request) {
		hangUp()
		select {
		case <-req.Context().Done(): // the agent has cancelled its request
		case <-time.After(50 * time.Millisecond):
			fakeprovider.WriteTokens(w, 1, f.IDToken(t, asked.Get("nonce"), nil))
		}
	}
	// Nobody gets the answer.
	_, _ = r.logins.callback(ctx, callbackRequest{code: "code", state: asked.Get("state"), browsers: []string{"browser"}})
	r.advance(codeTimeout + time.Second)
	r.sweep()
	kit.Eventually(t, "the revocations", func() bool { return f.Revoked.Load() == 2 })
}

func TestExpiry(t *testing.T) {
	r, f := fakeRig(t)
	asked := r.openPage(t, requirement{})
	answerWith(t, f, asked, nil)
	answer, err := r.comeBack(t, asked)
	if err != nil || !answer.Has("code") {
		t.Fatal(answer, err)
	}
	r.advance(codeTimeout + time.Second)
	if _, err := r.logins.complete(t.Context(), alice, answer.Get("code")); !errors.Is(err, errCodeInvalid) {
		t.Errorf("an old code: %v", err)
	}
	kit.Eventually(t, "the revocations", func() bool { return f.Revoked.Load() == 2 })
	started, err := r.begin(alice, netip.Addr{}, loginRequest, requirement{})
	if err != nil {
		t.Fatal(err)
	}
	r.advance(openid.SignInTimeout + time.Second)
	if _, err := r.open(lastPart(started.URL), "browser"); !errors.Is(err, errLoginGone) {
		t.Errorf("an old link: %v", err)
	}
}

// A user who is signing in at a provider that is removed meanwhile gets no session, at whatever step.
func TestProviderIsRemovedDuringASignIn(t *testing.T) {
	const removed = "was removed from"
	for _, when := range []string{"before the page", "at the provider", "before the code is redeemed"} {
		t.Run(when, func(t *testing.T) {
			r, f := fakeRig(t)
			remove := func() {
				use, err := r.openid.Prepare(nil)
				if err != nil {
					t.Fatal(err)
				}
				use()
			}
			if when == "before the page" {
				started, err := r.begin(alice, netip.Addr{}, loginRequest, requirement{})
				if err != nil {
					t.Fatal(err)
				}
				remove()
				if _, err := r.open(lastPart(started.URL), "browser"); codeOf(err) != api.CodeForbidden || !strings.Contains(err.Error(), removed) {
					t.Errorf("the page: %v", err)
				}
				return
			}
			asked := r.openPage(t, requirement{})
			if when == "at the provider" { // where the agent must not send the code
				remove()
				if answer, err := r.comeBack(t, asked); err != nil || !strings.Contains(answer.Get("error_description"), removed) || answer.Has("code") {
					t.Errorf("the callback: %v, %v", answer, err)
				}
				return
			}
			answerWith(t, f, asked, nil)
			answer, err := r.comeBack(t, asked)
			if err != nil || !answer.Has("code") {
				t.Fatalf("%v, %v", answer, err)
			}
			remove()
			if _, err := r.logins.complete(t.Context(), alice, answer.Get("code")); codeOf(err) != api.CodeForbidden || !strings.Contains(err.Error(), removed) {
				t.Errorf("the code: %v", err)
			}
			kit.Eventually(t, "the revocations", func() bool { return f.Revoked.Load() == 2 })
		})
	}
}

// A provider can sign a user out between its answer and the session.
func TestDropSignIns(t *testing.T) {
	r, f := fakeRig(t)
	asked := r.openPage(t, requirement{})
	answerWith(t, f, asked, func(c object) { c["sid"] = "s1" })
	answer, err := r.comeBack(t, asked)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		who  session.Match
		want int
	}{{session.Match{Issuer: f.URL, SID: "s2"}, 0}, {session.Match{Issuer: f.URL, Subject: "bob"}, 0}, {session.Match{Issuer: f.URL, SID: "s1"}, 1}} {
		if n := r.DropSignIns(tc.who); n != tc.want {
			t.Errorf("%+v: %d dropped", tc.who, n)
		}
	}
	if _, err := r.logins.complete(t.Context(), alice, answer.Get("code")); !errors.Is(err, errCodeInvalid) {
		t.Errorf("the code: %v", err)
	}
}

// strangers starts sign-ins with different keys.
type strangers struct {
	*rig
	n int
}

func (s *strangers) start(source string) (api.LoginStarted, error) {
	s.n++
	s.advance(time.Millisecond)
	var key session.Key
	copy(key[:], fmt.Sprint(s.n))
	return s.begin(key, netip.MustParseAddr(source), loginRequest, requirement{})
}

// canOpen opens the page of a sign-in. It returns false if the sign-in was evicted.
func (s *strangers) canOpen(started api.LoginStarted) bool {
	_, err := s.open(lastPart(started.URL), "browser")
	return err == nil
}

func newStrangers(t *testing.T) *strangers {
	r, _ := fakeRig(t)
	return &strangers{rig: r}
}

// A source that starts many sign-ins evicts only its own, and only those whose page is not open.
func TestManySignInsOfOneSource(t *testing.T) {
	s := newStrangers(t)
	mine, err := s.start("192.0.2.1")
	if err != nil || !s.canOpen(mine) {
		t.Fatal(err)
	}
	other, err := s.start("192.0.2.1")
	if err != nil {
		t.Fatal(err)
	}
	elsewhere, err := s.start("192.0.2.2")
	if err != nil {
		t.Fatal(err)
	}
	for range 2 * maxLoginsPerSource {
		if _, err := s.start("192.0.2.1"); err != nil {
			t.Fatal(err)
		}
	}
	if n := s.pending.started.Len(); n != maxLoginsPerSource+1 { // with the one from elsewhere
		t.Errorf("%d sign-ins whose page is not open", n)
	}
	if !s.canOpen(mine) || !s.canOpen(elsewhere) || s.canOpen(other) {
		t.Error("the wrong sign-ins were evicted")
	}
}

// A stranger with an IPv6 /60 or with 16 addresses starts and opens as many sign-ins as possible. Others can still sign in.
func TestManySignInsOfOneNetwork(t *testing.T) {
	for _, network := range []string{"2001:db8:0:%x::1", "192.0.2.%d"} {
		s := newStrangers(t)
		for i := range maxLogins {
			if started, err := s.start(fmt.Sprintf(network, i%16)); err == nil {
				s.canOpen(started)
			}
		}
		for _, user := range []string{"198.51.100.1", "2001:db8:1::1"} {
			if started, err := s.start(user); err != nil || !s.canOpen(started) {
				t.Errorf("with a stranger in %s, %s cannot sign in: %v", network, user, err)
			}
		}
	}
}

func TestSignInsAreLimited(t *testing.T) {
	s := newStrangers(t)
	for i := range maxLogins {
		if started, err := s.start(fmt.Sprintf("10.0.%d.%d", i>>8, i&255)); err != nil || !s.canOpen(started) {
			t.Fatalf("sign-in %d: %v", i, err)
		}
	}
	if started, err := s.start("10.1.0.0"); err != nil || s.canOpen(started) || s.pending.opened.Len() != maxLogins {
		t.Errorf("one more than the limit: %v, %d open", err, s.pending.opened.Len())
	}
	s.advance(2 * openid.SignInTimeout)
	if _, err := s.start("10.0.0.1"); err != nil || len(s.pending.byKey) != 1 || s.pending.started.Len()+s.pending.opened.Len() != 1 || len(s.pending.bySecret) != 2 {
		t.Errorf("after all have expired: %v, %d left", err, len(s.pending.byKey))
	}
}
