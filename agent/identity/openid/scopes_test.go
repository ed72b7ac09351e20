// SPDX-License-Identifier: Apache-2.0

package openid_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// scopeHistory implements openid.ScopeHistory.
type scopeHistory map[[3]string]bool

func (h scopeHistory) NoteScope(issuer, client, scope string) {
	h[[3]string{issuer, client, scope}] = true
}

func (h scopeHistory) GrantsScope(issuer, client, scope string) bool {
	return h[[3]string{issuer, client, scope}]
}

// grant is what a provider responds with.
type grant struct {
	scope           any // nil: the response has no such field
	token, userInfo object
}

// respondWith makes the provider send a grant. Its ID token only has the names that the grant has.
func respondWith(t *testing.T, f *fakeprovider.Provider, nonce string, g grant) {
	writeJSON := func(w http.ResponseWriter, o object) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, fakeprovider.JSON(t, o))
	}

	f.Token = func(w http.ResponseWriter, _ *http.Request) {
		response := object{"access_token": "a", "refresh_token": "r", "id_token": f.IDToken(t, nonce, func(c object) {
			for _, claim := range []string{"email", "name", "preferred_username"} {
				delete(c, claim)
			}
			maps.Copy(c, g.token)
		})}
		if g.scope != nil {
			response["scope"] = g.scope
		}
		writeJSON(w, response)
	}
	f.UserInfo = func(w http.ResponseWriter, _ *http.Request) {
		claims := object{"sub": "alice"}
		maps.Copy(claims, g.userInfo)
		writeJSON(w, claims)
	}
}

func TestWithheldScope(t *testing.T) {
	const (
		all    = "openid profile email"
		google = "openid https://www.googleapis.com/auth/userinfo.profile https://www.googleapis.com/auth/userinfo.email"
	)
	email, name := object{"email": "alice@example.com"}, object{"name": "Alice"}
	both := object{"email": "alice@example.com", "name": "Alice"}
	usual := &grant{scope: all, token: both}
	noEmail := grant{scope: "openid profile", token: name}

	for _, tc := range []struct {
		name       string
		configured []string
		before     *grant // an earlier sign-in
		now        grant
		withheld   string
	}{
		{name: "email deleted", before: usual, now: noEmail, withheld: "email"},
		{name: "profile deleted", before: usual, now: grant{scope: "openid email", token: email}, withheld: "profile"},
		{name: "scopes in an array", before: usual, now: grant{scope: []string{"openid", "profile"}}, withheld: "email"},
		{name: "granted under Google's names", before: &grant{scope: google}, now: noEmail, withheld: "email"},
		{name: "granted without a list", before: &grant{token: both}, now: noEmail, withheld: "email"},

		{name: "the first sign-in", now: noEmail},
		{name: "never granted", before: &noEmail, now: noEmail},
		{name: "never listed, but others have the claim", before: &grant{scope: "api", token: both}, now: grant{scope: "api"}},
		{name: "a user without names", before: usual, now: grant{scope: all}},
		{name: "a user without names at Google", before: usual, now: grant{scope: google}},
		{name: "scopes with commas", before: usual, now: grant{scope: "openid,profile,email"}},
		{name: "no list", before: usual, now: grant{}},
		{name: "an empty list", before: usual, now: grant{scope: ""}},
		{name: "a list of another type", before: usual, now: grant{scope: 7}},
		{name: "claims in the token anyway", before: usual, now: grant{scope: "openid", token: both}},
		{name: "claims in userinfo anyway", before: usual, now: grant{scope: "openid", userInfo: both}},
		{name: "not requested", configured: []string{"profile"}, before: usual, now: noEmail},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := fakeprovider.Start(t)
			mine := request()
			history := scopeHistory{}
			connect := func(scopes []string) *openid.Provider {
				c := f.Config()
				c.Scopes = scopes
				p := kit.Must(openid.NewProviders([]openid.Config{c}, history, slog.New(slog.DiscardHandler)))(t).All()[0]
				kit.Check(t, p.Discover(t.Context()))
				return p
			}

			var earlier openid.SignIn
			if tc.before != nil {
				respondWith(t, f, mine.Nonce, *tc.before)
				earlier = kit.Must(connect(nil).Exchange(t.Context(), mine, "code", ""))(t)
			}

			respondWith(t, f, mine.Nonce, tc.now)
			p := connect(tc.configured)
			in, err := p.Exchange(t.Context(), mine, "code", "")
			if tc.withheld == "" {
				kit.Check(t, err)
				return
			}

			refusal, ok := errors.AsType[*openid.WithheldScopeError](err)
			if !ok || refusal.Scope != tc.withheld {
				t.Fatalf("got %v, want a refusal for the scope %s", err, tc.withheld)
			}
			if len(err.Error()) > jose.MaxText {
				t.Errorf("users wouldn't see the end of %q", err)
			}
			if in.Tokens.Empty() {
				t.Error("the caller gets no tokens to revoke")
			}
			if _, _, err := p.Refresh(t.Context(), earlier.Tokens, earlier.Identity); err != nil {
				t.Errorf("the same response to a refresh: %v", err)
			}
		})
	}
}
