// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// A browser fetches the front-channel logout URL with the sid of a user's ID token (OpenID Connect Front-Channel Logout 1.0). Only this
// user's connection ends. A wrong sid has no effect.
func TestFrontChannelLogout(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", ", front_channel_logout: true")
	hers, his := s.alice.Psql(t), s.bob.Psql(t)
	fetch := func(sid string) int {
		q := url.Values{"iss": {s.Provider.Issuer}, "sid": {sid}}
		page, err := s.alice.Browser.Walk(t.Context(), "https://"+s.Agent.Gateway+"/frontchannel-logout/corp?"+q.Encode(), nil)
		kit.Check(t, err)
		return page.Status
	}
	if status := fetch("made-up"); status != http.StatusOK { // the answer does not reveal which sids exist
		t.Errorf("an unknown sid: %d", status)
	}
	hers.MustRun(t)
	if status := fetch(s.sidOf(t, "alice")); status != http.StatusOK {
		t.Errorf("the sid of alice: %d", status)
	}
	hers.MustEnd(t)
	if r := s.alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "front-channel logout") {
		t.Errorf("status: %+v", r)
	}
	his.MustRun(t)
	s.alice.MustLogin(t)
}

// sidOf returns the sid in a user's ID token.
func (s *site) sidOf(t *testing.T, subject string) string {
	t.Helper()
	tokens := kit.Must(s.Provider.Tokens())(t)
	for _, token := range tokens {
		var claims struct{ Sub, Sid string }
		parts := strings.Split(token, ".")
		if len(parts) != 3 {
			continue // not an ID token
		}
		payload, err := base64.RawURLEncoding.DecodeString(parts[1])
		if err != nil || json.Unmarshal(payload, &claims) != nil {
			t.Fatalf("%q: %v", payload, err)
		}
		if claims.Sub == subject && claims.Sid != "" {
			return claims.Sid
		}
	}
	t.Fatalf("no ID token of %s has a sid", subject)
	return ""
}
