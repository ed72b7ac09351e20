// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"errors"
	"maps"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// Keycloak names the session ALL when an administrator signs a user out.
func TestSessionALLMeansTheUser(t *testing.T) {
	who := subjectsOf(&Transmitter{Issuers: []string{provider}})
	for name, tc := range map[string]struct {
		subject object
		want    string
	}{
		"with a user":        {object{"user": alice(), "session": opaque("ALL")}, "sub alice at " + provider},
		"in lower case":      {object{"user": alice(), "session": opaque("all")}, "sid all at " + provider},
		"without a user":     {object{"session": opaque("ALL")}, EventUnmapped},
		"as a whole subject": {opaque("ALL"), "sid ALL at " + provider},
		"of a foreign user":  {object{"user": issSub(other, "alice"), "session": opaque("ALL")}, EventForeign},
		"a critical member":  {object{"user": alice(), "session": opaque("ALL"), "group": opaque("g")}, EventCritical},
	} {
		found, err := who.find([]byte(encode(t, tc.subject)), []string{"session", "group"})
		checkSubject(t, name, texts(found), err, []string{tc.want})
	}
}

// Okta names users by the URL of the org, also if they sign in at a custom authorization server.
func TestTheTransmittersIssuerStandsForItsServers(t *testing.T) {
	const org, custom, similar = "https://org.example", "https://org.example/oauth2/default", "https://org.example.net"
	for name, tc := range map[string]struct {
		issuers []string
		named   string
		want    []string
	}{
		"a custom server":     {[]string{custom}, org, []string{"sub u at " + custom}},
		"at another domain":   {[]string{provider}, org, []string{"sub u at " + provider}},
		"both servers":        {[]string{org, custom, similar}, org, []string{"sub u at " + org, "sub u at " + custom}},
		"only the one named":  {[]string{org, custom}, custom, []string{"sub u at " + custom}},
		"a foreign issuer":    {[]string{custom}, other, []string{EventForeign}},
		"an unlisted server":  {[]string{custom}, org + "/oauth2/other", []string{EventForeign}},
		"a prefix of the URL": {[]string{custom}, org + "/oauth2", []string{EventForeign}},
	} {
		who := subjectsOf(&Transmitter{Issuer: org, Issuers: tc.issuers})
		found, err := who.find([]byte(encode(t, issSub(tc.named, "u"))), nil)
		checkSubject(t, name, texts(found), err, tc.want)
	}
}

// authentik signs events with the type JWT. No other token of that type may pass as an event.
func TestEventsWithTheGenericType(t *testing.T) {
	const logout = "http://schemas.openid.net/event/backchannel-logout"
	g := newRig(t)
	r, header := g.receiver(), object{"alg": "ES256", "kid": "k", "typ": "JWT"}
	sign := func(key *jwt.Key, more object) string {
		claims := g.claims(revoked, alice(), nil)
		maps.Copy(claims, more)
		return key.Sign(t, header, encode(t, claims))
	}
	good := sign(g.key, nil)
	for range 2 {
		if err := r.take(t.Context(), good, "test"); err != nil {
			t.Fatal(err)
		}
	}
	if did := g.sessions.taken(); len(did) != 1 {
		t.Errorf("an event and its replay did %q", did)
	}
	now := g.clock.now().Unix()
	for name, token := range map[string]string{
		"an ID token":                sign(g.key, object{"sub": "alice", "exp": now + 60}),
		"a nonce":                    sign(g.key, object{"nonce": "n"}),
		"an access token":            sign(g.key, object{"scope": "openid"}),
		"a provider's session":       sign(g.key, object{"sid": "s"}),
		"a logout token without exp": sign(g.key, object{"events": object{logout: object{}}}),
		"a logout beside an event":   sign(g.key, object{"events": object{logout: object{}, revoked: object{}}}),
		"no events":                  sign(g.key, object{"events": nil}),
		"no jti":                     sign(g.key, object{"jti": nil}),
		"another issuer":             sign(g.key, object{"iss": other}),
		"another audience":           sign(g.key, object{"aud": "app"}),
		"too old":                    sign(g.key, object{"iat": now - 48*3600}),
		"another key":                sign(jwt.NewKey(t, "k"), nil),
	} {
		_, refused := errors.AsType[*refusal](r.take(t.Context(), token, "test"))
		if did := g.sessions.taken(); !refused || len(did) > 0 {
			t.Errorf("%s: refused %v, did %q", name, refused, did)
		}
	}
}
