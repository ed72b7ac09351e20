// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// The tests with Conformance in their names do what the modules of the OpenID conformance suite do for relying parties that use the code flow and
// client_secret_basic. The subtests have the names of the modules. They cover the plans basic, config, dynamic, refreshtoken, test and logout.
// Modules that are not in this package:
//
//	elsewhere   rp-backchannel-rpinitlogout* and rp-frontchannel-*: package providerlogout. rp-init-logout*: test/suites/signin, TestSignOutAtTheProvider.
//	not tested  discovery-webfinger-*, dynamic-registration: issuers and clients are configured. 3rd-party-init-login: only clients start sign-ins.
//	            request-uri-*: the agent sends no request objects. missing-athash, nonce-unless-code-flow, *-chash: these are about the hybrid and
//	            implicit flows. formpost-*: about response_mode form_post. userinfo-bearer-body: one of two ways is enough. userinfo-signed: not
//	            requested. mtls-endpoint-aliases: about another client authentication. aggregated-claims, distributed-claims: optional, and refused
//	            if they have the groups (TestIDTokens). session-management: needs a page of the agent that stays open. signing-algorithms: see
//	            oidcc-client-test-idtoken-sig-*.

func TestConformanceDiscovery(t *testing.T) {
	f := fakeprovider.Start(t)
	t.Run("oidcc-client-test-discovery-openid-config", func(t *testing.T) {
		f.Discovery = func(doc object) { doc["authorization_endpoint"] = "https://login.example/a?b=c" }
		p := f.Connect(t)
		if to, err := p.AuthURL(request()); err != nil || !strings.HasPrefix(to, "https://login.example/a?b=c&") {
			t.Errorf("authorization request to %q, %v", to, err)
		}
		s, err := signIn(t, f, p, good(t, f))
		mustSignIn(t, s, err, "")
	})
	t.Run("oidcc-client-test-discovery-jwks-uri-keys", func(t *testing.T) {
		f.KeyFetches.Store(0)
		p := f.Connect(t)
		s, err := signIn(t, f, p, good(t, f))
		mustSignIn(t, s, err, "")
		if n := f.KeyFetches.Load(); n != 1 {
			t.Errorf("the keys were fetched %d times", n)
		}
		f.Discovery = func(doc object) { doc["jwks_uri"] = f.URL + "/elsewhere" }
		if err := p.Discover(t.Context()); err != nil {
			t.Fatal(err)
		}
		s, err = signIn(t, f, p, good(t, f))
		mustSignIn(t, s, err, "signing keys")
	})
	for name, issuer := range map[string]string{"": "https://else.example", ", by a slash": f.URL + "/", ", by case": strings.ToUpper(f.URL), ", missing": ""} {
		t.Run("oidcc-client-test-discovery-issuer-mismatch"+name, func(t *testing.T) {
			f.Discovery = func(doc object) { doc["issuer"] = issuer }
			p, err := openid.NewProvider(f.Config(), slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			if err := p.Discover(t.Context()); err == nil {
				t.Error("the document of another issuer was accepted")
			}
			if to, err := p.AuthURL(request()); !errors.Is(err, openid.ErrNotReady) {
				t.Errorf("a sign-in began at %q, %v", to, err)
			}
		})
	}
}

func TestConformanceKeyRotation(t *testing.T) {
	f := fakeprovider.Start(t)
	first, second, sameID := f.Key, jwt.NewKey(t, "second"), jwt.NewKey(t, "k")
	t.Run("oidcc-client-test-signing-key-rotation", func(t *testing.T) {
		p := f.Connect(t)
		s, err := signIn(t, f, p, good(t, f))
		mustSignIn(t, s, err, "")
		f.Key = second
		s, err = signIn(t, f, p, good(t, f))
		mustSignIn(t, s, err, "")
		if n := f.KeyFetches.Load(); n != 2 {
			t.Errorf("the keys were fetched %d times; want once for each key", n)
		}
		s, err = signIn(t, f, p, func(nonce string) string { // with the removed key
			f.Key = first
			defer func() { f.Key = second }()
			return f.IDToken(t, nonce, nil)
		})
		mustSignIn(t, s, err, "signature")
	})
	for name, next := range map[string]*jwt.Key{"": second, ", with the same kid": sameID} {
		t.Run("oidcc-client-test-signing-key-rotation-just-before-signing"+name, func(t *testing.T) {
			f.Key = first
			p := f.Connect(t)
			s, err := signIn(t, f, p, good(t, f)) // fetches the first key
			mustSignIn(t, s, err, "")
			f.Key = next
			s, err = signIn(t, f, p, good(t, f))
			mustSignIn(t, s, err, "")
		})
	}
	t.Run("keys not available", func(t *testing.T) {
		f.Keys = func() []byte { return []byte(`{"error":"SECRET"}`) }
		s, err := signIn(t, f, f.Connect(t), good(t, f))
		mustSignIn(t, s, err, "signing keys")
		if strings.Contains(err.Error(), "SECRET") {
			t.Errorf("the provider's answer is in the error: %v", err)
		}
	})
}
