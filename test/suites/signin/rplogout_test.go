// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// A user signs out at the provider with curfew logout --provider (OpenID Connect RP-Initiated Logout 1.0). The subtests have the names of
// modules of the OpenID conformance suite.
func TestSignOutAtTheProvider(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", ", post_logout_redirect: true")
	var last oidc.Page
	t.Run("oidcc-client-test-rp-init-logout", func(t *testing.T) {
		r := s.alice.Curfew(t, "logout", "--provider", "--no-browser")
		link := sso.LogoutLink.FindString(r.Stdout)
		if r.Code != 0 || link == "" {
			t.Fatalf("logout: %+v", r)
		}
		page, err := s.alice.Browser.Walk(t.Context(), link, nil)
		if err != nil || page.Status != http.StatusOK || !strings.Contains(page.Body, "signed out of Curfew and your identity provider") {
			t.Fatalf("%v, %+v", err, page)
		}
		last = page
		if page, err := s.alice.Browser.Walk(t.Context(), link, nil); err != nil || page.Status == http.StatusOK {
			t.Errorf("the link again: %v, %d", err, page.Status)
		}
	})
	if t.Failed() {
		return
	}
	t.Run("oidcc-client-test-rp-init-logout-other-state", func(t *testing.T) {
		q := last.URL.Query()
		for name, state := range map[string]string{"used": q.Get("state"), "another": "another", "none": ""} {
			q.Set("state", state)
			last.URL.RawQuery = q.Encode()
			if page, err := s.alice.Browser.Walk(t.Context(), last.URL.String(), nil); err != nil || page.Status == http.StatusOK {
				t.Errorf("%s: %v, %d", name, err, page.Status)
			}
		}
	})
	t.Run("oidcc-client-test-rp-init-logout-no-state", func(t *testing.T) {
		last.URL.RawQuery = ""
		if page, err := s.alice.Browser.Walk(t.Context(), last.URL.String(), nil); err != nil || page.Status == http.StatusOK {
			t.Errorf("%v, %d", err, page.Status)
		}
	})
	s.alice.MustLogin(t)
}
