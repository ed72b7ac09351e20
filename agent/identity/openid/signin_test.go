// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"golang.org/x/oauth2"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

type object = fakeprovider.Object

// request returns an authorization request. State, nonce and verifier have the form that the agent uses.
func request() openid.AuthRequest {
	return openid.AuthRequest{State: oauth2.GenerateVerifier(), Nonce: oauth2.GenerateVerifier(), CodeVerifier: oauth2.GenerateVerifier()}
}

// signIn signs in, and checks the requests that the provider gets. It answers with the ID token that idToken returns for a nonce.
func signIn(t *testing.T, f *fakeprovider.Provider, p *openid.Provider, idToken func(nonce string) string) (openid.SignIn, error) {
	t.Helper()
	mine := request()
	to, err := p.AuthURL(mine)
	if err != nil {
		t.Fatal(err)
	}
	u, err := url.Parse(to)
	if err != nil {
		t.Fatal(err)
	}
	q := u.Query()
	if q.Get("response_type") != "code" || q.Get("client_id") != "us" || q.Get("redirect_uri") != p.Config().RedirectURL ||
		!strings.HasPrefix(q.Get("scope"), "openid") || q.Get("state") != mine.State || q.Get("nonce") != mine.Nonce || q.Get("code_challenge_method") != "S256" {
		t.Errorf("authorization request: %v", q)
	}
	f.Token = func(w http.ResponseWriter, r *http.Request) {
		if id, secret, basic := r.BasicAuth(); !basic || id != "us" || secret != url.QueryEscape(p.Config().ClientSecret) || r.FormValue("client_secret") != "" {
			t.Errorf("client authentication: %v, %q %q; form %v", basic, id, secret, r.Form)
		}
		if r.FormValue("grant_type") != "authorization_code" || r.FormValue("code") != "the code" || r.FormValue("redirect_uri") != q.Get("redirect_uri") ||
			oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) != q.Get("code_challenge") {
			t.Errorf("token request: %v", r.Form)
		}
		fakeprovider.WriteTokens(w, 1, idToken(q.Get("nonce")))
	}
	return p.Exchange(t.Context(), mine, "the code", "")
}

// mustSignIn checks the result of a sign-in: want is a part of the error, or empty if there must be none.
func mustSignIn(t *testing.T, s openid.SignIn, err error, want string) {
	t.Helper()
	switch {
	case want == "" && (err != nil || s.Identity.Subject != "alice"):
		t.Errorf("refused: %+v, %v", s.Identity, err)
	case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
		t.Errorf("%+v, %v; want an error with %q", s.Identity, err, want)
	case want != "" && s.Identity.Subject != "":
		t.Errorf("refused, but the identity is %+v", s.Identity)
	}
}

// good returns valid ID tokens.
func good(t *testing.T, f *fakeprovider.Provider) func(string) string {
	return func(nonce string) string { return f.IDToken(t, nonce, nil) }
}

// Even a discovery document that does not offer S256, or offers only weaker methods, does not make the agent use less (the PKCE downgrade of RFC
// 9700, section 2.1.1).
func TestProviderWithoutS256(t *testing.T) {
	f := fakeprovider.Start(t)
	for name, methods := range map[string]any{"none": nil, "empty": []string{}, "plain": []string{"plain"}, "text": "plain"} {
		f.Discovery = func(doc object) { doc["code_challenge_methods_supported"] = methods }
		s, err := signIn(t, f, f.Connect(t), good(t, f)) // checks the challenge and its verifier
		if err != nil {
			t.Errorf("%s: %+v, %v", name, s, err)
		}
	}
}

// The agent sends a code to the token endpoint only if the same provider has issued it, as far as the parameter iss tells (RFC 9207).
func TestIssuerParameter(t *testing.T) {
	f := fakeprovider.Start(t)
	for _, tc := range []struct {
		name      string
		announced bool
		iss       string
		ok        bool
	}{
		{"announced and sent", true, f.URL, true},
		{"announced and missing", true, "", false},
		{"announced and another", true, "https://else.example", false},
		{"announced and almost", true, f.URL + "/", false},
		{"not announced, not sent", false, "", true},
		{"not announced, sent", false, f.URL, true},
		{"not announced, another", false, "https://else.example", false},
	} {
		f.Discovery = func(doc object) { doc["authorization_response_iss_parameter_supported"] = tc.announced }
		mine, requests := request(), 0
		f.Token = func(w http.ResponseWriter, _ *http.Request) {
			requests++
			fakeprovider.WriteTokens(w, 1, f.IDToken(t, mine.Nonce, nil))
		}
		s, err := f.Connect(t).Exchange(t.Context(), mine, "code", tc.iss)
		if tc.ok && (err != nil || s.Identity.Subject != "alice") || !tc.ok && (err == nil || requests != 0) {
			t.Errorf("%s: %+v, %v; the code was sent %d times", tc.name, s.Identity, err, requests)
		}
	}
}

func TestTokenEndpointMisbehaves(t *testing.T) {
	f := fakeprovider.Start(t)
	p := f.Connect(t)
	for name, answer := range map[string]http.HandlerFunc{
		"endless": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			for chunk := []byte(strings.Repeat(" ", 1<<16)); r.Context().Err() == nil; {
				if _, err := w.Write(chunk); err != nil {
					return
				}
			}
		},
		"huge ID token": func(w http.ResponseWriter, _ *http.Request) {
			fakeprovider.WriteTokens(w, 1, strings.Repeat("a", 8<<20))
		},
		"redirect": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://127.0.0.1:9/", http.StatusTemporaryRedirect)
		},
		"no token":    func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) },
		"no ID token": func(w http.ResponseWriter, _ *http.Request) { fakeprovider.WriteTokens(w, 1, "") },
		"error with a secret": func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = w.Write([]byte(`{"error":"invalid_grant","error_description":"SECRET"}`))
		},
	} {
		f.Token = answer
		if _, err := p.Exchange(t.Context(), request(), "code", ""); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The agent makes one attempt to authenticate: a second one would come too late, because the first one can use up the code.
func TestClientAuthentication(t *testing.T) {
	for _, tc := range []struct {
		secret    string
		supported []string
		basic     bool
	}{
		{"s", nil, true},
		{"s", []string{"client_secret_post"}, false},
		{"s", []string{"client_secret_post", "client_secret_basic"}, true},
		{"", []string{"client_secret_basic"}, false},
	} {
		f := fakeprovider.Start(t)
		if tc.supported != nil {
			f.Discovery = func(doc object) { doc["token_endpoint_auth_methods_supported"] = tc.supported }
		}
		p := f.Connect(t, func(c *openid.Config) { c.ClientSecret = tc.secret })
		requests := 0
		f.Token = func(w http.ResponseWriter, r *http.Request) {
			requests++
			if _, _, basic := r.BasicAuth(); basic != tc.basic {
				t.Errorf("%+v: basic = %v", tc, basic)
			}
			w.WriteHeader(http.StatusUnauthorized)
		}
		if _, err := p.Exchange(t.Context(), request(), "code", ""); err == nil || requests != 1 {
			t.Errorf("%+v: %v after %d requests", tc, err, requests)
		}
	}
}

// The modules of the OpenID conformance suite about the basic profile. See conformance_test.go.
func TestConformanceBasic(t *testing.T) {
	f := fakeprovider.Start(t)
	f.Key = jwt.NewRSAKey(t, "k")
	stranger, curve := jwt.NewKey(t, "k2"), jwt.NewKey(t, "e")
	changed := func(change func(c, header object)) func(string) string {
		return func(nonce string) string {
			claims, header := f.Claims(), f.Key.Header()
			claims["nonce"] = nonce
			change(claims, header)
			return f.Key.Sign(t, header, fakeprovider.JSON(t, claims))
		}
	}
	signedBy := func(key *jwt.Key, header object) func(string) string {
		return func(nonce string) string {
			claims := f.Claims()
			claims["nonce"] = nonce
			return key.Sign(t, header, fakeprovider.JSON(t, claims))
		}
	}
	noKid := changed(func(_, header object) { delete(header, "kid") })
	keys := func(set []byte) func() []byte { return func() []byte { return set } }
	hmac := func(secret []byte) func(string) string {
		return func(nonce string) string {
			claims := f.Claims()
			claims["nonce"] = nonce
			return jwt.SignHMAC(t, secret, object{"alg": "HS256", "kid": "k"}, fakeprovider.JSON(t, claims))
		}
	}
	unsigned := func(nonce string) string {
		return jwt.Encode([]byte(`{"alg":"none"}`)) + "." + strings.Split(f.IDToken(t, nonce, nil), ".")[1] + "."
	}
	for _, tc := range []struct {
		module  string
		idToken func(nonce string) string // nil: a valid one
		keys    func() []byte             // nil: the provider's key
		want    string                    // in the error; empty: accepted
	}{
		{"oidcc-client-test", nil, nil, ""},
		{"oidcc-client-test-client-secret-basic", nil, nil, ""}, // signIn checks it; see also TestClientAuthentication
		{"oidcc-client-test-idtoken-sig-rs256", nil, nil, ""},
		{"oidcc-client-test-invalid-iss", changed(func(c, _ object) { c["iss"] = f.URL + "/other" }), nil, "different provider"},
		{"oidcc-client-test-missing-sub", changed(func(c, _ object) { delete(c, "sub") }), nil, "sub is missing"},
		{"oidcc-client-test-invalid-aud", changed(func(c, _ object) { c["aud"] = "us1" }), nil, "audience"},
		{"oidcc-client-test-missing-aud", changed(func(c, _ object) { delete(c, "aud") }), nil, "audience"},
		{"oidcc-client-test-missing-iat", changed(func(c, _ object) { delete(c, "iat") }), nil, "iat is missing"},
		{"oidcc-client-test-nonce-invalid", changed(func(c, _ object) { c["nonce"] = c["nonce"].(string) + "1" }), nil, "nonce"},
		{"oidcc-client-test-invalid-athash", changed(func(c, _ object) { c["at_hash"] = "AAAAAAAAAAAAAAAAAAAAAA" }), nil, "access token"},
		{"oidcc-client-test-kid-absent-single-jwks", noKid, keys(withoutKid(f.Key)), ""},
		// The module accepts both a refusal and an attempt with all keys.
		{"oidcc-client-test-kid-absent-multiple-jwks", noKid, keys(jwt.Set(stranger, f.Key)), ""},
		{"oidcc-client-test-kid-absent-multiple-jwks, no kids", noKid, keys(withoutKid(stranger, f.Key)), ""},
		{"oidcc-client-test-kid-absent-multiple-jwks, by none of them", noKid, keys(jwt.Set(stranger, jwt.NewKey(t, "k3"))), "signature"},
		{"oidcc-client-test-ignores-unparseable-key-in-jwks", nil, func() []byte {
			return []byte(strings.Replace(string(jwt.Set(f.Key)), `"keys":[`,
				`"keys":[{"kty":"AKP","alg":"ML-DSA-999","kid":"pq","pub":"AAAA"},{"kty":"made-up","kid":"x","n":7},`, 1))
		}, ""},
		{"oidcc-client-test-idtoken-sig-none", unsigned, nil, `"none"`}, // the module accepts both results
		{"oidcc-client-test-invalid-sig-rs256", func(nonce string) string { return damage(f.IDToken(t, nonce, nil)) }, nil, "signature"},
		{"oidcc-client-test-invalid-sig-rs256, another's key", signedBy(jwt.NewRSAKey(t, "k"), f.Key.Header()), nil, "signature"},
		{"oidcc-client-test-invalid-sig-hs256, by the client secret", hmac([]byte("s +/%:é")), nil, "algorithm"},
		{"oidcc-client-test-invalid-sig-hs256, by the public key", hmac(jwt.Set(f.Key)), nil, "algorithm"},
		{"oidcc-client-test-idtoken-sig-es256", signedBy(curve, curve.Header()), keys(jwt.Set(curve)), ""},
		{"oidcc-client-test-invalid-sig-es256", func(nonce string) string { return damage(signedBy(curve, curve.Header())(nonce)) }, keys(jwt.Set(curve)), "signature"},
	} {
		t.Run(tc.module, func(t *testing.T) {
			f.Keys = func() []byte { return jwt.Set(f.Key) }
			if tc.keys != nil {
				f.Keys = tc.keys
			}
			if tc.idToken == nil {
				tc.idToken = good(t, f)
			}
			s, err := signIn(t, f, f.Connect(t, func(c *openid.Config) { c.ClientSecret = "s +/%:é" }), tc.idToken) // RFC 6749, section 2.3.1
			mustSignIn(t, s, err, tc.want)
		})
	}
}

// damage changes the signature of a token.
func damage(token string) string {
	at := strings.LastIndexByte(token, '.') + 5
	c := byte('A')
	if token[at] == c {
		c = 'B'
	}
	return token[:at] + string(c) + token[at+1:]
}

// withoutKid returns a JWK Set without the IDs of its keys.
func withoutKid(keys ...*jwt.Key) []byte {
	set := string(jwt.Set(keys...))
	for _, k := range keys {
		set = strings.Replace(set, `"kid":"`+k.ID+`",`, "", 1)
	}
	return []byte(set)
}
