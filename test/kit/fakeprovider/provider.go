// SPDX-License-Identifier: Apache-2.0

// Package fakeprovider is an OpenID provider for tests. It can send any answer, including wrong ones. Package oidc runs a real provider.
package fakeprovider

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// Object is a JSON object.
type Object = map[string]any

// These belong to the client of Provider.Config.
const (
	ClientID     = "us"
	ClientSecret = "s"
)

// Provider is an OpenID provider on loopback. A test may change its exported fields between requests.
type Provider struct {
	*httptest.Server
	Key *jwt.Key // signs ID tokens

	Discovery func(document Object) // changes the discovery document
	Keys      func() []byte         // returns the JWK Set
	// These handle requests to endpoints. Requests to an endpoint without a handler fail the test.
	Token, Device, UserInfo http.HandlerFunc

	KeyFetches  atomic.Int64 // requests for the JWK Set
	Revoked     atomic.Int64 // revoked tokens
	FailRevokes atomic.Int64 // number of revocations that fail before one succeeds
	Irrevocable []string     // types of tokens that cannot be revoked
	OnRevoke    func()       // called at the start of each revocation
}

// Start runs a provider until the test ends. Its discovery document lists a userinfo endpoint only if UserInfo is set.
func Start(t testing.TB) *Provider {
	t.Helper()
	p := &Provider{Key: jwt.NewKey(t, "k"), Discovery: func(Object) {}, OnRevoke: func() {}}
	p.Keys = func() []byte { return jwt.Set(p.Key) }
	mux := http.NewServeMux()
	mux.HandleFunc("/.well-known/openid-configuration", p.serveDiscovery)
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		p.KeyFetches.Add(1)
		_, _ = w.Write(p.Keys()) // the client may be gone
	})
	mux.HandleFunc("/revoke", p.serveRevoke)
	for path, handler := range map[string]*http.HandlerFunc{"/token": &p.Token, "/device": &p.Device, "/userinfo": &p.UserInfo} {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			if *handler == nil {
				t.Errorf("unexpected request to %s", path)
				return
			}
			(*handler)(w, r)
		})
	}
	p.Server = httptest.NewServer(mux)
	t.Cleanup(p.Close)
	return p
}

func (p *Provider) serveDiscovery(w http.ResponseWriter, _ *http.Request) {
	document := Object{
		"issuer": p.URL, "authorization_endpoint": p.URL + "/auth", "token_endpoint": p.URL + "/token",
		"jwks_uri": p.URL + "/keys", "revocation_endpoint": p.URL + "/revoke", "device_authorization_endpoint": p.URL + "/device",
		"id_token_signing_alg_values_supported": []string{"RS256", "HS256", "none"},
	}
	if p.UserInfo != nil {
		document["userinfo_endpoint"] = p.URL + "/userinfo"
	}
	p.Discovery(document)
	_ = json.NewEncoder(w).Encode(document) // the client may be gone
}

func (p *Provider) serveRevoke(w http.ResponseWriter, r *http.Request) {
	p.OnRevoke()
	switch {
	case p.FailRevokes.Add(-1) >= 0:
		w.WriteHeader(http.StatusServiceUnavailable)
	case slices.Contains(p.Irrevocable, r.PostFormValue("token_type_hint")):
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error":"unsupported_token_type"}`)
	default:
		p.Revoked.Add(1)
	}
}

// Config returns the configuration of a client of the provider.
func (p *Provider) Config() openid.Config {
	return openid.Config{Name: "fake", Issuer: p.URL, ClientID: ClientID, ClientSecret: ClientSecret, RedirectURL: "https://agent.example/callback/fake"}
}

// Connect returns clients of providers. They are ready, and run until the test ends.
func Connect(t testing.TB, configs ...openid.Config) *openid.Providers {
	t.Helper()
	list, err := openid.NewProviders(configs, nil, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = list.Run(ctx) }) // it returns nil
	t.Cleanup(func() { cancel(); running.Wait() })
	for _, p := range list.All() {
		if p.WaitReady(); !p.Ready() {
			t.Fatalf("provider %s is not ready", p.Name())
		}
	}
	return list
}

// Connect returns a client of the provider. change can change its configuration.
func (p *Provider) Connect(t testing.TB, change ...func(*openid.Config)) *openid.Provider {
	t.Helper()
	c := p.Config()
	for _, f := range change {
		f(&c)
	}
	return Connect(t, c).All()[0]
}

// Reconfigure changes the configuration of the only provider in a list, like a reload.
func Reconfigure(t testing.TB, list *openid.Providers, change func(*openid.Config)) {
	t.Helper()
	c := *list.All()[0].Config()
	change(&c)
	use, err := list.Prepare([]openid.Config{c})
	if err != nil {
		t.Fatal(err)
	}
	use()
}

// Claims returns the claims of a valid ID token of alice, without a nonce.
func (p *Provider) Claims() Object {
	now := time.Now().Unix()
	return Object{"iss": p.URL, "sub": "alice", "aud": ClientID, "iat": now, "exp": now + 60}
}

// Sign returns a token with these claims.
func (p *Provider) Sign(t testing.TB, claims Object) string {
	t.Helper()
	return p.Key.Sign(t, p.Key.Header(), JSON(t, claims))
}

// IDToken returns a valid ID token for a sign-in with a nonce. change can change its claims and may be nil.
func (p *Provider) IDToken(t testing.TB, nonce string, change func(claims Object)) string {
	t.Helper()
	claims := p.Claims()
	claims["nonce"] = nonce
	if change != nil {
		change(claims)
	}
	return p.Sign(t, claims)
}

// WriteTokens answers a token request with access-token-N, refresh-token-N and idToken, unless it is empty.
func WriteTokens(w http.ResponseWriter, n int, idToken string) {
	answer := Object{"access_token": fmt.Sprint("access-token-", n), "refresh_token": fmt.Sprint("refresh-token-", n), "token_type": "Bearer"}
	if idToken != "" {
		answer["id_token"] = idToken
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // the client may be gone
}

// JSON encodes a value.
func JSON(t testing.TB, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
