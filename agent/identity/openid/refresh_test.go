// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"errors"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

func alice(f *fakeprovider.Provider) session.Identity {
	return session.Identity{Issuer: f.URL, Subject: "alice", Groups: []string{"dba"}, ACR: "2", AuthTime: time.Unix(1000, 0)}
}

// refresh refreshes the tokens of alice. The provider answers with an ID token if it is not empty.
func refresh(t *testing.T, f *fakeprovider.Provider, idToken string) (openid.Tokens, session.Identity, error) {
	t.Helper()
	f.Token = func(w http.ResponseWriter, r *http.Request) {
		if _, _, basic := r.BasicAuth(); !basic || r.FormValue("grant_type") != "refresh_token" || r.FormValue("refresh_token") != "refresh-token-0" {
			t.Errorf("refresh request: basic %v, %v", basic, r.Form)
		}
		fakeprovider.WriteTokens(w, 1, idToken)
	}
	return f.Connect(t).Refresh(t.Context(), openid.Tokens{Refresh: []byte("refresh-token-0"), IDToken: []byte(f.IDToken(t, "the nonce", nil))}, alice(f))
}

// The session must stay with its user. What else follows from these answers is tested in package tokenstore.
func TestConformanceRefresh(t *testing.T) {
	f := fakeprovider.Start(t)
	set := func(k string, v any) func(object, object) { return func(c, _ object) { c[k] = v } }
	for _, tc := range []struct {
		module string
		change func(claims, header object)
		want   string // in the error
	}{
		{"oidcc-client-test-refresh-token", func(object, object) {}, ""},
		{"oidcc-client-test-refresh-token-invalid-issuer", set("iss", "https://else.example"), "different provider"},
		{"oidcc-client-test-refresh-token-invalid-sub", set("sub", "mallory"), "the session belongs to"},
		{"oidcc-client-test-refresh-token-invalid-aud", set("aud", "them"), "audience"},
		{"oidcc-client-test-refresh-token-invalid-azp", set("azp", "them"), "azp"},
		{"sub by case", set("sub", "Alice"), "the session belongs to"},
		{"sub twice", set("Sub", "mallory"), "differ only in case"},
		{"no iat", func(c, _ object) { delete(c, "iat") }, "iat is missing"},
		{"alg none", func(_, header object) { header["alg"] = "none" }, "algorithm"},
		{"eight megabytes", set("name", strings.Repeat("a", 8<<20)), "refresh"},
		{"of another sign-in", set("nonce", "another"), ""},
	} {
		t.Run(tc.module, func(t *testing.T) {
			claims, header := f.Claims(), f.Key.Header()
			claims["nonce"] = "the nonce"
			tc.change(claims, header)
			_, user, err := refresh(t, f, f.Key.Sign(t, header, fakeprovider.JSON(t, claims)))
			if (err == nil) != (tc.want == "") || err != nil && (!strings.Contains(err.Error(), tc.want) || !reflect.DeepEqual(user, alice(f))) || user.Subject != "alice" {
				t.Errorf("%+v, %v; want an error with %q, and the old identity", user, err, tc.want)
			}
		})
	}
}

// The agent uses the userinfo endpoint only if a refresh returns no ID token.
func TestConformanceUserInfo(t *testing.T) {
	f := fakeprovider.Start(t)
	const good = `{"sub":"alice","name":"Alice B.","email":"alice@example.com","groups":["staff"]}`
	for _, tc := range []struct {
		module, contentType, body, want string
	}{
		{"oidcc-client-test-userinfo-bearer-header", "application/json", good, ""},
		{"oidcc-client-test-scope-userinfo-claims", "application/json; charset=utf-8", good, ""},
		{"oidcc-client-test-userinfo-invalid-sub", "application/json", `{"sub":"aliceinvalid","groups":["root"]}`, "the session belongs to"},
		{"no sub", "application/json", `{"groups":["root"]}`, "sub is missing"},
		{"sub is null", "application/json", `{"sub":null,"groups":["root"]}`, "sub is missing"},
		{"sub by case", "application/json", `{"Sub":"alice","groups":["root"]}`, "sub is missing"},
		{"sub twice", "application/json", `{"sub":"alice","sub":"mallory"}`, "differ only in case"},
		{"groups twice, but for case", "application/json", `{"sub":"alice","groups":[],"Groups":["root"]}`, "differ only in case"},
		{"two objects", "application/json", good + good, "unexpected data after"},
		{"a page", "text/html", good, "text/html"},
		{"signed, which was not requested", "application/jwt", "a.b.c", "application/jwt"},
		{"eight megabytes", "application/json", `{"sub":"alice","x":"` + strings.Repeat("a", 8<<20) + `"}`, "userinfo"},
	} {
		t.Run(tc.module, func(t *testing.T) {
			f.UserInfo = func(w http.ResponseWriter, r *http.Request) {
				if r.Method != "GET" || r.Header.Get("Authorization") != "Bearer access-token-1" || r.URL.RawQuery != "" {
					t.Errorf("userinfo request: %s %s %q", r.Method, r.URL, r.Header.Get("Authorization"))
				}
				w.Header().Set("Content-Type", tc.contentType)
				_, _ = w.Write([]byte(tc.body)) // the agent hangs up after a megabyte
			}
			tokens, user, err := refresh(t, f, "")
			if string(tokens.Refresh) != "refresh-token-1" {
				t.Errorf("the new refresh token is lost: %q", tokens.Refresh)
			}
			if tc.want == "" {
				if err != nil || user.Name != "Alice B." || user.Email != "alice@example.com" || !slices.Equal(user.Groups, []string{"staff"}) || user.ACR != "2" {
					t.Errorf("%+v, %v", user, err)
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), tc.want) || !reflect.DeepEqual(user, alice(f)) {
				t.Errorf("%+v, %v; want an error with %q, and the old identity", user, err, tc.want)
			}
		})
	}
	t.Run("a redirect", func(t *testing.T) {
		requests := 0
		f.UserInfo = func(w http.ResponseWriter, r *http.Request) {
			requests++
			http.Redirect(w, r, "/userinfo?again", http.StatusTemporaryRedirect)
		}
		if _, user, err := refresh(t, f, ""); err == nil || requests != 1 || !reflect.DeepEqual(user, alice(f)) {
			t.Errorf("%d requests: %+v, %v", requests, user, err)
		}
	})
}

// If the access token cannot be revoked, but the refresh token is, everything is well. Only a provider that may revoke the tokens later leaves them
// for another attempt.
func TestRevoke(t *testing.T) {
	both, access := openid.Tokens{Refresh: []byte("refresh"), Access: []byte("access")}, openid.Tokens{Access: []byte("access")}
	for name, tc := range map[string]struct {
		tokens      openid.Tokens
		irrevocable []string
		fail        int64
		noEndpoint  bool
		want        string // in the error
		revoked     int64
	}{
		"no access tokens":  {both, []string{"access_token"}, 0, false, "", 1},
		"no refresh tokens": {both, []string{"refresh_token"}, 0, false, "cannot revoke", 1},
		"neither":           {both, []string{"refresh_token", "access_token"}, 0, false, "cannot revoke", 0},
		"the only token":    {access, []string{"access_token"}, 0, false, "cannot revoke", 0},
		"no endpoint":       {both, nil, 0, true, "cannot revoke", 0},
		"not now":           {both, nil, 1, false, "503", 0},
	} {
		f := fakeprovider.Start(t)
		f.Irrevocable = tc.irrevocable
		f.FailRevokes.Store(tc.fail)
		if tc.noEndpoint {
			f.Discovery = func(doc object) { delete(doc, "revocation_endpoint") }
		}
		tokens := tc.tokens.Clone()
		access := tokens.Access
		err := f.Connect(t).Revoke(t.Context(), &tokens)
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) || f.Revoked.Load() != tc.revoked {
			t.Errorf("%s: %v, %d revoked", name, err, f.Revoked.Load())
		}
		if again := err != nil && !errors.Is(err, openid.ErrCannotRevoke); tokens.Empty() == again || (access[0] == 0) == again {
			t.Errorf("%s: wiped %v, %q; another attempt is needed: %v", name, tokens.Empty(), access, again)
		}
	}
}

func TestTokensAreSecret(t *testing.T) {
	tokens := openid.Tokens{Access: []byte("secret")}
	if text := tokens.String() + tokens.GoString(); strings.Contains(text, "secret") {
		t.Errorf("the text of tokens is %q", text)
	}
}

// Some providers report the user's latest authentication, which may have been for another session.
func TestAuthTimeInARenewedToken(t *testing.T) {
	f := fakeprovider.Start(t)
	at := func(seconds int) func(object) {
		return func(c object) {
			c["auth_time"], c["preferred_username"], c["upn"] = seconds, "aexample", "a@corp.example"
		}
	}
	for renewed, good := range map[int]bool{999: false, 1000: true, 2000: true} {
		f.Token = func(w http.ResponseWriter, _ *http.Request) {
			fakeprovider.WriteTokens(w, 1, f.IDToken(t, "the nonce", at(renewed)))
		}
		first := openid.Tokens{Refresh: []byte("refresh"), IDToken: []byte(f.IDToken(t, "the nonce", at(1000)))}
		_, user, err := f.Connect(t).Refresh(t.Context(), first, alice(f))
		if (err == nil) != good || user.AuthTime.Unix() != 1000 ||
			good != (user.HasName("AExample") && user.HasName("a@corp.example")) {
			t.Errorf("%d: %+v, %v", renewed, user, err)
		}
	}
}
