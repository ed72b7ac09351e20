// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"testing"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/registry"
	"github.com/curfew-proxy/curfew/agent/identity/tokenstore"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
)

// signInFake creates a session of alice with tokens of the fake provider.
func (r *rig) signInFake(t *testing.T, tokens openid.Tokens) {
	t.Helper()
	s, err := r.sessions.Create(t.Context(), registry.NewSession{Key: alice})
	if err != nil {
		t.Fatal(err)
	}
	r.Handler.cfg.Tokens.Put(tokenstore.Grant{Session: s.ID, Provider: r.openid.All()[0], Tokens: tokens})
}

// The user must learn whether the tokens are revoked, will be revoked later, or cannot be revoked.
func TestLogoutReportsRevocation(t *testing.T) {
	for name, tc := range map[string]struct {
		change               func(*fakeprovider.Provider)
		revoked, irrevocable bool
	}{
		"revoked":              {func(*fakeprovider.Provider) {}, true, false},
		"later":                {func(f *fakeprovider.Provider) { f.FailRevokes.Store(1) }, false, false},
		"no endpoint":          {func(f *fakeprovider.Provider) { f.Discovery = func(doc object) { delete(doc, "revocation_endpoint") } }, false, true},
		"not for these tokens": {func(f *fakeprovider.Provider) { f.Irrevocable = []string{"refresh_token"} }, false, true},
	} {
		f := fakeprovider.Start(t)
		tc.change(f)
		r := newRig(t, fakeprovider.Connect(t, f.Config()))
		r.signInFake(t, openid.Tokens{Refresh: []byte("refresh"), Access: []byte("access")})
		_, answer, err := r.logins.logout(t.Context(), alice, false, false)
		if err != nil || answer.Revoked != tc.revoked || answer.Irrevocable != tc.irrevocable {
			t.Errorf("%s: %+v, %v", name, answer, err)
		}
	}
}

// The browser gets to the provider's logout page once, and back once. Test/oidc does this with a real provider.
func TestLogoutAtTheProvider(t *testing.T) {
	f := fakeprovider.Start(t)
	f.Discovery = func(doc object) { doc["end_session_endpoint"] = f.URL + "/logout" }
	providers := fakeprovider.Connect(t, f.Config())
	fakeprovider.Reconfigure(t, providers, func(c *openid.Config) { c.PostLogoutRedirect = true })
	r := newRig(t, providers)
	r.signInFake(t, openid.Tokens{Refresh: []byte("refresh"), IDToken: []byte("the ID token")})
	_, answer, err := r.logins.logout(t.Context(), alice, true, false)
	if err != nil || answer.Provider == "" {
		t.Fatalf("%+v, %v", answer, err)
	}
	to, err := r.redirectToProvider(lastPart(answer.Provider))
	q := queryOf(t, to)
	if err != nil || q.Get("id_token_hint") != "the ID token" || q.Get("client_id") != "us" || q.Get("post_logout_redirect_uri") != "https://agent.example/signed-out/fake" {
		t.Errorf("%s, %v", to, err)
	}
	if _, err := r.redirectToProvider(lastPart(answer.Provider)); !errors.Is(err, errSignOutGone) {
		t.Errorf("a second time: %v", err)
	}
	if err := r.completeProviderSignOut("fake", q.Get("state")); err != nil {
		t.Errorf("back from the provider: %v", err)
	}
	if err := r.completeProviderSignOut("fake", q.Get("state")); !errors.Is(err, errSignOutGone) {
		t.Errorf("back a second time: %v", err)
	}
}
