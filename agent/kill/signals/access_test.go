// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// issuing adds an authorization server to the rig. The result counts the issued tokens.
func (g *rig) issuing(life any) *atomic.Int32 {
	var issued atomic.Int32
	g.mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		id, secret, ok := r.BasicAuth()
		if err := r.ParseForm(); err != nil || !ok || id != "us%3A" || secret != "s%26t" || r.PostForm.Get("grant_type") != "client_credentials" ||
			r.PostForm.Get("scope") != "ssf.manage" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, encode(g.t, object{"access_token": fmt.Sprint("token", issued.Add(1)), "token_type": "bearer", "expires_in": life}))
	})
	g.cfg.Access = Access{TokenEndpoint: g.server.URL + "/token", ClientID: "us:", ClientSecret: "s&t", Scope: "ssf.manage"}
	return &issued
}

func (g *rig) tokens() *accessTokens { return newAccessTokens(g.cfg.Access, g.receiver().client) }

// authorized returns the token that a adds to a request, and the function that reports its refusal.
func authorized(t *testing.T, a *accessTokens) (token string, refused func()) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), "GET", "/", nil)
	refused, err := a.authorize(r)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "), refused
}

func TestAccessTokens(t *testing.T) {
	g := newRig(t)
	issued := g.issuing(600)
	a := g.tokens()
	first, refuseFirst := authorized(t, a)
	if again, _ := authorized(t, a); first != "token1" || again != first {
		t.Errorf("%q, then %q", first, again)
	}
	refuseFirst()
	second, _ := authorized(t, a)
	refuseFirst() // has no effect on the second
	if again, _ := authorized(t, a); second != "token2" || again != second {
		t.Errorf("after a refusal: %q, then %q", second, again)
	}
	a.current.Store(nil)
	var group sync.WaitGroup
	for range 10 { // they share one request
		group.Go(func() {
			if token, _ := authorized(t, a); token != "token3" {
				t.Errorf("at once: %q", token)
			}
		})
	}
	group.Wait()
	if n := issued.Load(); n != 3 {
		t.Errorf("%d tokens were issued", n)
	}
}

// A token that expires within seconds is not used.
func TestAccessTokenExpires(t *testing.T) {
	g := newRig(t)
	g.issuing(5)
	a := g.tokens()
	first, _ := authorized(t, a)
	if second, _ := authorized(t, a); first != "token1" || second != "token2" {
		t.Errorf("%q, then %q", first, second)
	}
}

func TestAccessRefused(t *testing.T) {
	answers := map[string]string{"no JSON": "x", "no token": `{"token_type":"Bearer"}`, "MAC": `{"access_token":"a","token_type":"mac"}`,
		"line break": `{"access_token":"a\nb","token_type":"Bearer"}`, "number": `{"access_token":1,"token_type":"Bearer"}`,
		"huge": strings.Repeat(" ", 2<<20)}
	g := newRig(t)
	g.cfg.Access = Access{TokenEndpoint: g.server.URL + "/bad", ClientID: "a", ClientSecret: "secret"}
	var answer string
	g.mux.HandleFunc("POST /bad", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, answer)
	})
	for name, a := range answers {
		answer = a
		if _, err := g.tokens().get(t.Context()); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", name, err)
		}
	}
	g.cfg.Access.TokenEndpoint = g.server.URL + "/nothing"
	if _, err := g.tokens().get(t.Context()); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("404: %v", err)
	}
}

// If the transmitter refuses an expired token, the agent gets a new one, and no event is lost (module
// openid-ssf-receiver-access-token-expiry).
func TestPollWithExpiringToken(t *testing.T) {
	g := newRig(t)
	o := g.outbox()
	o.hold = 50 * time.Millisecond
	issued := g.issuing(600)
	var expired atomic.Int32
	o.fault = func(_ int, w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Authorization") == fmt.Sprint("Bearer token", issued.Load()) && expired.Load() < issued.Load() {
			r.Header.Set("Authorization", "Bearer "+pollToken)
			return false
		}
		w.Header().Set("WWW-Authenticate", `Bearer error="invalid_token"`)
		w.WriteHeader(http.StatusUnauthorized)
		return true
	}
	g.event(t, o, alice())
	g.polling()
	kit.Eventually(t, "the first event is acknowledged", func() bool { return o.left() == 0 })
	expired.Store(1)
	kit.Eventually(t, "a new token is used", func() bool { return issued.Load() == 2 })
	g.event(t, o, alice())
	kit.Eventually(t, "the second event is acknowledged", func() bool { return o.left() == 0 })
	if n := g.counts.Of(PollFailed); n != 1 {
		t.Errorf("%d polls failed", n)
	}
}
