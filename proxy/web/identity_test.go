// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestForeignHeadersAreRemoved(t *testing.T) {
	app := &Application{Headers: map[string]string{"X-Login": "email", "X-Role": "remove", "X-User": "keep"}}
	removed := strings.Fields("Remote-User REMOTE_USER Remote.Groups X-WEBAUTH-USER X-Auth-Request-Email X-Real-IP " +
		"X_Real_Ip Forwarded True-Client-Ip X-Original-Url X-Rewrite-Url X-Authentik-Username Proxy " +
		"X-Login x_login X-Role")
	kept := strings.Fields("Authorization X-Auth-Token X-User-Id X-Requested-With X-Xsrftoken Accept X-User")
	h := http.Header{}
	for _, name := range slices.Concat(removed, kept) {
		h[name] = []string{"mine"}
	}
	app.removeForeign(h)
	for _, name := range slices.Concat(removed, kept) {
		if (h[name] != nil) != slices.Contains(kept, name) {
			t.Errorf("%s: %q", name, h[name])
		}
	}
}

func identityHeaders(app Application, user session.Identity) http.Header {
	h := http.Header{}
	app.addIdentity(h, &session.Session{Identity: user}, "")
	return h
}

func TestOwnIdentityHeaders(t *testing.T) {
	user := session.Identity{Subject: "a", Name: "Zoë +1%", Groups: []string{"staff", "wiki-é,x", "staffer", "dba"}}
	app := Application{PassGroups: &[]string{"staff", "wiki-*"},
		Headers: map[string]string{"Remote-Name": "name", "Remote-Groups": "groups", "Remote-Email": "email"}}
	for percent, want := range map[bool][2]string{
		false: {"Zoë +1%", "staff,wiki-é%2Cx"}, true: {"Zo%C3%AB %2B1%25", "staff,wiki-%C3%A9%2Cx"},
	} {
		app.PercentEncode = percent
		h := identityHeaders(app, user)
		for _, prefix := range []string{"Remote-", "X-Curfew-"} {
			if got := [2]string{h.Get(prefix + "Name"), h.Get(prefix + "Groups")}; got != want {
				t.Errorf("%s: %q, want %q", prefix, got, want)
			}
		}
		if h["Remote-Email"] != nil || len(user.Groups) != 4 || user.Groups[2] != "staffer" {
			t.Errorf("%q, and the user has %q", h, user.Groups)
		}
	}
}

func TestLongListIsOmittedNotShortened(t *testing.T) {
	user := session.Identity{Groups: slices.Repeat([]string{"00000000-0000-0000-0000-000000000000"}, 250)}
	h := identityHeaders(Application{Headers: map[string]string{"Remote-Groups": "groups"}}, user)
	if h["X-Curfew-Groups"] != nil || h["Remote-Groups"] != nil ||
		h.Get("X-Curfew-Omitted") != "Remote-Groups,X-Curfew-Groups" {
		t.Errorf("%.80q", h)
	}
	h = identityHeaders(Application{MaxHeaderSize: 16 << 10}, user)
	if strings.Count(h.Get("X-Curfew-Groups"), ",") != 249 || h["X-Curfew-Omitted"] != nil {
		t.Errorf("with a higher limit: %.80q", h)
	}
}

// groupSigner signs a list of the groups, and counts its signatures.
type groupSigner struct {
	Agent
	signed int
}

func (g *groupSigner) Sign(s *session.Session, _ int) (string, error) {
	g.signed++
	return strings.Join(s.Identity.Groups, " "), nil
}

func TestTokenFollowsTheGroups(t *testing.T) {
	signer := new(groupSigner)
	app := &Application{PassGroups: &[]string{"a*"}, Agent: signer}
	var cache tokenCache
	for _, step := range [][2]string{{"a1 a2 b", "a1 a2"}, {"a1 a2 c", "a1 a2"}, {"a1", "a1"}} {
		s := &session.Session{Identity: session.Identity{Groups: strings.Fields(step[0])}}
		if token, err := cache.get(s, app); err != nil || token != step[1] {
			t.Errorf("%s: %q, %v", step[0], token, err)
		}
	}
	if signer.signed != 2 {
		t.Errorf("%d signatures, want 2", signer.signed)
	}
}

func TestSecondMethodIsNoticed(t *testing.T) {
	for query, want := range map[string]bool{"": false, "method=x&a=_method": false, "_method=DELETE": true,
		"a=1;%5FMethod=PUT": true, ".method=PUT": true, "_method[]=PUT": true} {
		if got := overridden(httptest.NewRequest("POST", "/?"+query, nil)); got != want {
			t.Errorf("%s: %t", query, got)
		}
	}
	for _, name := range []string{"X-Http-Method-Override", "X_http_method", "X-Method-Override"} {
		if !overridden(&http.Request{URL: &url.URL{}, Header: http.Header{name: {"DELETE"}}}) {
			t.Errorf("%s is not noticed", name)
		}
	}
}

func TestRedirectsLeadToThePublicHost(t *testing.T) {
	for location, want := range map[string]string{
		"http://localhost:3000/a?b": "https://app.test/a?b", "https://localhost:3000": "https://app.test",
		"http://localhost:30001/": "http://localhost:30001/", "/login": "/login",
	} {
		h := http.Header{"Location": {location}}
		if restoreLocation(h, "localhost:3000", "app.test"); h.Get("Location") != want {
			t.Errorf("%s becomes %s", location, h.Get("Location"))
		}
	}
}

func FuzzPercentEncoding(f *testing.F) {
	f.Add(" Zoë+%41\xff\n")
	f.Fuzz(func(t *testing.T, name string) {
		value := (&Application{PercentEncode: true}).encode(name)
		back, err := url.QueryUnescape(strings.TrimSpace(value))
		if err != nil || back != name || strings.ContainsFunc(value, func(c rune) bool { return c < ' ' || c > '~' }) {
			t.Errorf("%q becomes %q", name, value)
		}
	})
}
