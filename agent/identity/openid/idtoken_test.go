// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

func TestIDTokens(t *testing.T) {
	f := fakeprovider.Start(t)
	p := f.Connect(t)
	set := func(k string, v any) func(object, object) { return func(c, _ object) { c[k] = v } }
	del := func(k string) func(object, object) { return func(c, _ object) { delete(c, k) } }
	typ := func(v any) func(object, object) { return func(_, header object) { header["typ"] = v } }
	now := time.Now().Unix()
	for _, tc := range []struct {
		name   string
		change func(claims, header object)
		want   string // in the error; empty: accepted
	}{
		{"good", func(object, object) {}, ""},
		{"azp is us", set("azp", "us"), ""},
		{"audience in an array", set("aud", []string{"us"}), ""},
		{"typ is JWT", typ("JWT"), ""},
		{"typ is jwt", typ("application/jwt"), ""},
		{"iat a little ahead", set("iat", now+30), ""},
		{"no sub", del("sub"), "sub is missing"},
		{"empty sub", set("sub", ""), "sub is missing"},
		{"null sub", set("sub", nil), "sub is missing"},
		{"number as sub", set("sub", 7), "sub"},
		{"control character in sub", set("sub", "ali\x00ce"), "unprintable"},
		{"line break in sub", set("sub", "alice\nadmin"), "unprintable"},
		{"bidi override in sub", set("sub", "alice\u202enimda"), "unprintable"},
		{"long sub", set("sub", strings.Repeat("a", 256)), "longer"},
		{"no iat", del("iat"), "iat is missing"},
		{"iat in the future", set("iat", now+3600), "in the future"},
		{"iat is text", set("iat", "now"), "Number"},
		{"iat is a number in quotes", set("iat", fmt.Sprint(now)), "iat is not a date"},
		{"no exp", del("exp"), "expired"},
		{"expired", set("exp", now-1), "expired"},
		{"nbf a little ahead", set("nbf", now+30), ""},
		{"nbf is ahead", set("nbf", now+120), "not valid for another"},
		{"nbf is text", set("nbf", "now"), "Number"},
		{"no nonce", del("nonce"), "nonce"},
		{"other nonce", set("nonce", "another"), "nonce"},
		{"number as nonce", set("nonce", 1), "nonce"},
		{"foreign azp", set("azp", "them"), "azp"},
		{"empty azp", set("azp", ""), "azp"},
		{"other audience", set("aud", "them"), "audience"},
		{"no audience", del("aud"), "audience"},
		{"several audiences", func(c, _ object) { c["aud"] = []string{"us", "them"}; c["azp"] = "us" }, "not a trusted audience"},
		{"other issuer", set("iss", "https://evil.example"), "different provider"},
		{"no issuer", del("iss"), "different provider"},
		{"access token", typ("at+jwt"), "type"},
		{"logout token", typ("logout+jwt"), "type"},
		{"security event", typ("secevent+jwt"), "type"},
		{"number as typ", typ(1), "typ"},
		{"ISS beside iss", set("ISS", "https://evil.example"), "differ only in case"},
		{"Sub beside sub", set("Sub", "root"), "differ only in case"},
		{"long s", set("i\u017fs", f.URL), "differ only in case"},
		{"SUB only", func(c, _ object) { delete(c, "sub"); c["SUB"] = "root" }, "sub is missing"},
		{"alg none", func(_, header object) { header["alg"] = "none" }, "algorithm"},
		{"alg HS256", func(_, header object) { header["alg"] = "HS256" }, "algorithm"},
		{"unknown critical header", func(_, header object) { header["crit"] = []string{"x"}; header["x"] = 1 }, "verify"},
		{"too long", set("name", strings.Repeat("a", jose.MaxToken)), "longer"},
		{"wrong at_hash", set("at_hash", "AAAAAAAAAAAAAAAAAAAAAA"), "access token"},
		{"groups is an object", set("groups", object{"a": 1}), "groups"},
		{"group is null", set("groups", []any{"a", nil}), "groups"},
		{"groups elsewhere", set("_claim_names", object{"groups": "src"}), "source"},
		{"amr is a number", set("amr", 1), "amr"},
		{"auth_time is text", set("auth_time", "x"), "auth_time"},
	} {
		s, err := signIn(t, f, p, func(nonce string) string {
			claims, header := f.Claims(), f.Key.Header()
			claims["nonce"] = nonce
			tc.change(claims, header)
			return f.Key.Sign(t, header, fakeprovider.JSON(t, claims))
		})
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) || err == nil && (s.Identity.Subject != "alice" || s.Identity.Issuer != f.URL) {
			t.Errorf("%s: %+v, %v; want an error with %q", tc.name, s.Identity, err, tc.want)
		}
	}
}

func TestIDTokenWithDuplicateClaims(t *testing.T) {
	f := fakeprovider.Start(t)
	p := f.Connect(t)
	for _, extra := range []string{`"sub":"root"`, `"Nonce":"x"`, `"azp":"us","AZP":"them"`} {
		s, err := signIn(t, f, p, func(nonce string) string {
			claims := f.Claims()
			claims["nonce"] = nonce
			return f.Key.Sign(t, f.Key.Header(), strings.TrimSuffix(fakeprovider.JSON(t, claims), "}")+","+extra+"}")
		})
		mustSignIn(t, s, err, "differ only in case")
	}
}

// A provider takes an address with a hidden character for another one. Policy and applications must not take it for the same.
func TestHiddenCharactersInAnAddress(t *testing.T) {
	for email, want := range map[string]string{"root@example.com": "root@example.com", "root\u200b@example.com": ""} {
		c, err := jose.ParseClaims([]byte(fakeprovider.JSON(t, object{"sub": "mallory", "email": email})))
		if err != nil {
			t.Fatal(err)
		}
		if id, err := openid.IdentityOf(c, "https://idp.example", "groups"); err != nil || id.Email != want {
			t.Errorf("%q: %q, %v", email, id.Email, err)
		}
	}
}

// A token for several clients is accepted only if the configuration trusts the others, and the token says that it was issued to us.
func TestTrustedAudiences(t *testing.T) {
	f := fakeprovider.Start(t)
	p := f.Connect(t, func(c *openid.Config) { c.TrustedAudiences, c.Algorithms = []string{"project"}, []string{"ES256"} })
	for name, tc := range map[string]struct {
		aud  []string
		azp  string
		want string
	}{
		"us alone":              {[]string{"us"}, "", ""},
		"and the trusted":       {[]string{"project", "us"}, "us", ""},
		"issued to nobody":      {[]string{"project", "us"}, "", "azp"},
		"issued to the trusted": {[]string{"project", "us"}, "project", "azp"},
		"the trusted only":      {[]string{"project"}, "us", "audience"},
		"and one that is not":   {[]string{"project", "us", "them"}, "us", "not a trusted audience"},
	} {
		s, err := signIn(t, f, p, func(nonce string) string {
			return f.IDToken(t, nonce, func(c object) {
				if c["aud"] = tc.aud; tc.azp != "" {
					c["azp"] = tc.azp
				}
			})
		})
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %+v, %v; want %q", name, s.Identity, err, tc.want)
		}
	}
	f.Key = jwt.NewRSAKey(t, "k")
	s, err := signIn(t, f, p, good(t, f)) // by an algorithm that is not in the configuration
	mustSignIn(t, s, err, "algorithm")
}

// This package checks what go-oidc does not check. When this test fails, some of these checks may no longer be needed.
func TestGoOIDCLeavesChecksToUs(t *testing.T) {
	key := jwt.NewKey(t, "k")
	keys, err := jose.NewFixedKeySet(jwt.Set(key))
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now().Unix()
	token := key.Sign(t, object{"alg": "ES256", "kid": "k", "typ": "logout+jwt"},
		fmt.Sprintf(`{"iss":"https://idp.example","sub":"","aud":["us","them"],"azp":"them","exp":%d,"iat":%d}`, now+9999, now+9999))
	v := oidc.NewVerifier("https://idp.example", keys, &oidc.Config{ClientID: "us", SupportedSigningAlgs: []string{"ES256"}})
	if _, err := v.Verify(t.Context(), token); err != nil {
		t.Errorf("go-oidc refuses it now: %v", err)
	}
}

func TestGroupsClaim(t *testing.T) {
	for _, tc := range []struct {
		claim, payload string
		want           []string
		fails          bool
	}{
		{"groups", `{"groups":["a","b"]}`, []string{"a", "b"}, false},
		{"groups", `{"groups":"a"}`, []string{"a"}, false},
		{"groups", `{"x":1}`, nil, false},
		{"https://x.example/groups", `{"https://x.example/groups":["a"]}`, []string{"a"}, false},
		{"/realm_access/roles", `{"realm_access":{"roles":["a"]}}`, []string{"a"}, false},
		{"/realm_access/roles", `{"realm_access":7}`, nil, true},
		{"/realm_access/roles", `{"realm_access":{"roles":["a"],"Roles":["b"]}}`, nil, true},
		{"/a~1b", `{"a/b":["x"]}`, []string{"x"}, false},
		{"groups", `{"_claim_names":{"groups":"src1"}}`, nil, true},
		{"groups", `{"_claim_names":{"address":"src1"}}`, nil, false},
		{"groups", `{"groups":[1]}`, nil, true},
	} {
		c, err := jose.ParseClaims([]byte(strings.Replace(tc.payload, "{", `{"sub":"alice",`, 1)))
		if err != nil {
			t.Fatal(err)
		}
		id, err := openid.IdentityOf(c, "https://idp.example", tc.claim)
		if (err != nil) != tc.fails || !slices.Equal(id.Groups, tc.want) {
			t.Errorf("%s of %s: %q, %v", tc.claim, tc.payload, id.Groups, err)
		}
	}
}

// Whatever is in the claims, the identity is printable, and its subject is the one that encoding/json reads.
func FuzzIdentityOf(f *testing.F) {
	for _, seed := range []string{
		`{"sub":"alice","groups":["a"],"amr":["pwd"],"auth_time":1.5}`, `{"sub":"a","SUB":"b"}`, "{\"i\u017fs\":1,\"iss\":2}",
		`{"sub":"a","sub":"b"}`, `{}`, `[]`, `{"sub":"\u0000"}`, `{"sub":"a"}{}`, `{"_claim_names":{"groups":"x"}}`,
		`{"groups":{"x":["y"]}}`, `{"auth_time":1e400}`, "\xff", `{"name":"\u202e"}`,
	} {
		f.Add([]byte(seed), "groups")
		f.Add([]byte(seed), "/groups/x")
	}
	f.Fuzz(func(t *testing.T, payload []byte, groupsClaim string) {
		c, err := jose.ParseClaims(payload)
		if err != nil {
			return
		}
		id, err := openid.IdentityOf(c, "https://idp.example", groupsClaim)
		if err != nil {
			return
		}
		var loose struct {
			Sub string `json:"sub"`
		}
		if err := json.Unmarshal(payload, &loose); err != nil || loose.Sub != id.Subject {
			t.Fatalf("%q: sub is %q here, %q to encoding/json (%v)", payload, id.Subject, loose.Sub, err)
		}
		for _, s := range append([]string{id.Subject, id.Name, id.Email, id.ACR}, append(id.Groups, id.AMR...)...) {
			if strings.ContainsFunc(s, unicode.IsControl) || len(s) > jose.MaxText {
				t.Fatalf("%q was accepted", s)
			}
		}
	})
}
