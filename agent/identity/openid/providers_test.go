// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

func TestConfigValidate(t *testing.T) {
	good := openid.Config{Name: "corp", Issuer: "https://idp.example", ClientID: "us", RedirectURL: "https://agent:8443/callback/corp"}
	for _, tc := range []struct {
		name   string
		change func(*openid.Config)
		want   string
	}{
		{"good", func(*openid.Config) {}, ""},
		{"http to loopback", func(c *openid.Config) { c.Issuer = "http://127.0.0.1:80" }, ""},
		{"name", func(c *openid.Config) { c.Name = "Corp/.." }, "name"},
		{"client", func(c *openid.Config) { c.ClientID = "" }, "client_id"},
		{"http issuer", func(c *openid.Config) { c.Issuer = "http://idp.example" }, "issuer"},
		{"issuer with user", func(c *openid.Config) { c.Issuer = "https://a@idp.example" }, "issuer"},
		{"no issuer", func(c *openid.Config) { c.Issuer = "" }, "issuer"},
		{"http redirect", func(c *openid.Config) { c.RedirectURL = "http://agent/callback" }, "redirect_url"},
		{"symmetric algorithm", func(c *openid.Config) { c.Algorithms = []string{"HS256"} }, "algorithms"},
		{"no algorithm", func(c *openid.Config) { c.Algorithms = []string{"none"} }, "algorithms"},
	} {
		c := good
		tc.change(&c)
		err := c.Validate()
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v; want %q", tc.name, err, tc.want)
		}
	}
}

func TestInsecureEndpointsAreRefused(t *testing.T) {
	f := fakeprovider.Start(t)
	for _, endpoint := range []string{"authorization_endpoint", "token_endpoint", "jwks_uri", "revocation_endpoint", "device_authorization_endpoint"} {
		f.Discovery = func(doc object) { doc[endpoint] = "http://elsewhere.example/x" }
		p, err := openid.NewProvider(f.Config(), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Discover(t.Context()); err == nil || p.Ready() {
			t.Errorf("%s over plain http was accepted", endpoint)
		}
	}
}

// Whatever the provider answers instead of a discovery document, nobody can sign in, requests end, and the error does not quote the answer. After a
// valid document, users can sign in.
func TestBadDiscoveryDocuments(t *testing.T) {
	f := fakeprovider.Start(t)
	const secret = "SECRET"
	endless := func(w http.ResponseWriter, r *http.Request) {
		for r.Context().Err() == nil {
			if _, err := w.Write(bytes.Repeat([]byte(secret), 1<<13)); err != nil {
				return
			}
		}
	}
	for name, serve := range map[string]http.HandlerFunc{
		"silent": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"one byte at a time": func(w http.ResponseWriter, r *http.Request) {
			for r.Context().Err() == nil {
				_, _ = w.Write([]byte(" "))
				_ = http.NewResponseController(w).Flush()
				time.Sleep(time.Millisecond)
			}
		},
		"endless": endless,
		"endless error": func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusInternalServerError)
			endless(w, r)
		},
		"huge, by its length": func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "9999999") },
		"redirect": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, f.URL+"/elsewhere/.well-known/openid-configuration", http.StatusFound)
		},
		"error": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			_, _ = w.Write([]byte(secret))
		},
		"page": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<html>" + secret)) },
		"number": func(w http.ResponseWriter, r *http.Request) {
			_, _ = fmt.Fprintf(w, `{"issuer":"http://%s","token_endpoint":1}`, r.Host)
		},
		"two names": func(w http.ResponseWriter, r *http.Request) {
			_, _ = fmt.Fprintf(w, `{"issuer":"https://else.example","Issuer":"http://%s"}`, r.Host)
		},
		"long endpoint": func(w http.ResponseWriter, r *http.Request) {
			_, _ = fmt.Fprintf(w, `{"issuer":"http://%s","authorization_endpoint":"http://%s"}`, r.Host, strings.Repeat("x", 100_000))
		},
		"hangs up": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var bad atomic.Bool
			bad.Store(true)
			front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if bad.Load() {
					serve(w, r)
					return
				}
				fmt.Fprintf(w, `{"issuer":"http://%s","authorization_endpoint":%q,"token_endpoint":%[2]q,"jwks_uri":%[2]q}`, r.Host, f.URL)
			}))
			defer front.Close()
			c := f.Config()
			c.Issuer = front.URL
			p, err := openid.NewProvider(c, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			if timeout := p.SetTimeout(200 * time.Millisecond); timeout != jose.Timeout {
				t.Errorf("a request may take %v", timeout)
			}
			if err := p.Discover(t.Context()); err == nil || strings.Contains(err.Error(), secret) || len(err.Error()) > 4*jose.MaxText {
				t.Errorf("%.300v", err)
			}
			if to, err := p.AuthURL(request()); !errors.Is(err, openid.ErrNotReady) {
				t.Errorf("a sign-in began at %q, %v", to, err)
			}
			bad.Store(false)
			p.SetTimeout(jose.Timeout)
			if err := p.Discover(t.Context()); err != nil || !p.Ready() {
				t.Errorf("a valid document afterwards: %v", err)
			}
		})
	}
}

// A reload changes the settings of a provider in use. The provider stays ready, and its keys stay known.
func TestReconfiguredProvider(t *testing.T) {
	f := fakeprovider.Start(t)
	list := fakeprovider.Connect(t, f.Config())
	p := list.All()[0]
	s, err := signIn(t, f, p, good(t, f))
	mustSignIn(t, s, err, "")
	changed := p.Changed()
	fakeprovider.Reconfigure(t, list, func(*openid.Config) {})
	select {
	case <-changed:
		t.Error("a provider with the same configuration has changed")
	default:
	}
	fakeprovider.Reconfigure(t, list, func(c *openid.Config) { c.ClientSecret, c.GroupsClaim = "new", "roles" })
	if <-changed; list.All()[0] != p || !p.Ready() {
		t.Fatal("the provider was replaced, or must be discovered again")
	}
	s, err = signIn(t, f, p, good(t, f)) // checks the client secret
	if mustSignIn(t, s, err, ""); f.KeyFetches.Load() != 1 {
		t.Errorf("the keys were fetched %d times", f.KeyFetches.Load())
	}
	fakeprovider.Reconfigure(t, list, func(c *openid.Config) { c.Algorithms = []string{"RS256"} })
	s, err = signIn(t, f, p, good(t, f))
	mustSignIn(t, s, err, "algorithm")
	for name, change := range map[string]func(*openid.Config){
		"algorithm":   func(c *openid.Config) { c.Algorithms = []string{"none"} },
		"certificate": func(c *openid.Config) { c.CA = []byte("none") },
	} {
		c, before := *p.Config(), p.Config()
		change(&c)
		if _, err := list.Prepare([]openid.Config{c}); err == nil || !strings.Contains(err.Error(), "provider fake") || p.Config() != before {
			t.Errorf("a bad %s: %v", name, err)
		}
	}
	if _, err := list.Prepare([]openid.Config{*p.Config(), *p.Config()}); err == nil {
		t.Error("two providers with one name were accepted")
	}
}

// When the trusted certificates change, the agent no longer trusts what the provider said before: its endpoints and its keys.
func TestOtherTrustedCertificates(t *testing.T) {
	f := fakeprovider.Start(t)
	list := fakeprovider.Connect(t, f.Config())
	p := list.All()[0]
	s, err := signIn(t, f, p, good(t, f))
	mustSignIn(t, s, err, "")
	fakeprovider.Reconfigure(t, list, func(c *openid.Config) { c.CA = selfsigned.PEM(t, "ca.example") })
	if _, err := p.AuthURL(request()); !errors.Is(err, openid.ErrNotReady) {
		t.Errorf("a sign-in began: %v", err)
	}
	kit.Eventually(t, "the provider", p.Ready)
	s, err = signIn(t, f, p, good(t, f))
	if mustSignIn(t, s, err, ""); f.KeyFetches.Load() != 2 {
		t.Errorf("the keys were fetched %d times, want once more", f.KeyFetches.Load())
	}
}

// A provider that was removed can only revoke tokens. Another one with its name is a different provider.
func TestRemovedProvider(t *testing.T) {
	f, other := fakeprovider.Start(t), fakeprovider.Start(t)
	list := fakeprovider.Connect(t, f.Config())
	p := list.All()[0]
	use, err := list.Prepare([]openid.Config{other.Config()})
	if err != nil {
		t.Fatal(err)
	}
	if p.Removed() {
		t.Error("removed before the new configuration is in use")
	}
	if removed := use(); len(removed) != 1 || removed[0] != p || !p.Removed() || list.ByName("fake") == p {
		t.Errorf("removed %v", removed)
	}
	kit.Eventually(t, "the provider", list.All()[0].Ready)
	if _, err := p.AuthURL(request()); !errors.Is(err, openid.ErrRemoved) {
		t.Errorf("a sign-in began: %v", err)
	}
	if err := p.Revoke(t.Context(), &openid.Tokens{Refresh: []byte("r")}); err != nil || f.Revoked.Load() != 1 || other.Revoked.Load() != 0 {
		t.Errorf("revoke: %v; %d revoked, %d at the other", err, f.Revoked.Load(), other.Revoked.Load())
	}
}
