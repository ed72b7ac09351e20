// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

type object = map[string]any

func TestTokens(t *testing.T) {
	c := newCluster(t)
	r := newRig(t, c.config())
	now := time.Now().Unix()
	set := func(k string, v any) func(object, object) { return func(c, _ object) { c[k] = v } }
	del := func(k string) func(object, object) { return func(c, _ object) { delete(c, k) } }
	head := func(k string, v any) func(object, object) { return func(_, h object) { h[k] = v } }
	for _, tc := range []struct {
		name       string
		change     func(claims, header object)
		code, want string // of the error; empty: accepted
	}{
		{"good", nil, "", ""},
		{"typed", head("typ", "JWT"), "", ""},
		{"audience as text", set("aud", "curfew"), "", ""},
		{"iat a little ahead", set("iat", now+30), "", ""},
		{"almost too old", set("iat", now-3500), "", ""},
		{"no nbf", del("nbf"), "", ""},
		{"alg none", head("alg", "none"), api.CodeTokenRefused, "algorithm"},
		{"alg HS256", head("alg", "HS256"), api.CodeTokenRefused, "algorithm"},
		{"access token", head("typ", "at+jwt"), api.CodeTokenRefused, "type"},
		{"logout token", head("typ", "logout+jwt"), api.CodeTokenRefused, "type"},
		{"security event", head("typ", "secevent+jwt"), api.CodeTokenRefused, "type"},
		{"unknown kid", head("kid", "x"), api.CodeTokenRefused, "signature"},
		{"other issuer", set("iss", clusterIssuer+"/"), api.CodeChooseMachine, "doesn't accept tokens from issuer"},
		{"no issuer", del("iss"), api.CodeChooseMachine, "doesn't accept tokens from issuer"},
		{"issuer is a list", set("iss", []string{clusterIssuer}), api.CodeTokenRefused, "iss"},
		{"other audience", set("aud", "vault"), api.CodeTokenRefused, "aud"},
		{"no audience", del("aud"), api.CodeTokenRefused, "aud"},
		{"another audience, too", set("aud", []string{"curfew", "vault"}), api.CodeTokenRefused, "not a trusted audience"},
		{"other namespace", set("sub", "system:serviceaccount:test:backup"), api.CodeForbidden, "isn't allowed to sign in"},
		{"one part more", set("sub", "system:serviceaccount:prod:a:b"), api.CodeForbidden, "isn't allowed to sign in"},
		{"one part before", set("sub", "x:system:serviceaccount:prod:a"), api.CodeForbidden, "isn't allowed to sign in"},
		{"no sub", del("sub"), api.CodeTokenRefused, "sub is missing"},
		{"line break in sub", set("sub", "system:serviceaccount:prod:a\n"), api.CodeTokenRefused, "unprintable"},
		{"expired", set("exp", now-1), api.CodeTokenRefused, "expired"},
		{"no exp", del("exp"), api.CodeTokenRefused, "exp is missing"},
		{"no iat", del("iat"), api.CodeTokenRefused, "iat is missing"},
		{"iat in the future", set("iat", now+3600), api.CodeTokenRefused, "in the future"},
		{"too old", set("iat", now-3700), api.CodeTokenRefused, "and the limit is 1h"},
		{"not yet", set("nbf", now+3600), api.CodeTokenRefused, "not valid for another"},
		{"SUB beside sub", set("SUB", "root"), api.CodeTokenRefused, "differ only in case"},
		{"jti is a number", set("jti", 7), api.CodeTokenRefused, "jti"},
		{"groups is an object", set("groups", object{"a": 1}), api.CodeTokenRefused, "groups"},
		{"too long", set("x", strings.Repeat("a", jose.MaxToken)), api.CodeTokenRefused, "compact form"},
	} {
		r.failures = quota.FailureLimit{}
		s, err := r.present(t, 1, c.token(t, tc.change))
		if tc.code != "" {
			wantCode(t, tc.name, err, tc.code, tc.want)
		} else if err != nil || s.Method != "token" || s.Identity.Issuer != clusterIssuer || s.Identity.Subject != "system:serviceaccount:prod:backup" {
			t.Errorf("%s: %+v, %v", tc.name, s, err)
		}
	}
	for name, token := range map[string]string{
		"HS256 with the public key": jwt.SignHMAC(t, jwt.Set(c.key), object{"alg": "HS256", "kid": "k"}, `{"iss":"`+clusterIssuer+`"}`),
		"another's key":             newCluster(t).token(t, nil),
		"8 MiB":                     strings.Repeat("a", 8<<20),
		"empty":                     "",
		"no token":                  "Bearer abc",
	} {
		if _, err := r.present(t, 1, token); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// A stolen token is useless: it creates sessions only for the first key.
func TestTokenReplayed(t *testing.T) {
	c := newCluster(t)
	for name, change := range map[string]func(object, object){"with jti": func(c, _ object) { c["jti"] = "1" }, "without jti": nil} {
		r := newRig(t, c.config())
		token := c.token(t, change)
		if _, err := r.present(t, 1, token); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := r.present(t, 1, token); err != nil {
			t.Errorf("%s: the same key again: %v", name, err)
		}
		_, err := r.present(t, 2, token)
		wantCode(t, name, err, api.CodeTokenUsed, "another client key")
		if r.counts.Of(EventReplayed) != 1 || r.counts.Of(EventCompleted) != 2 {
			t.Errorf("%s: counts %v", name, r.counts)
		}
	}
}

// A used token cannot be presented again in another encoding.
func TestTokenRewritten(t *testing.T) {
	c := newCluster(t)
	r := newRig(t, c.config())
	token := c.token(t, nil)
	if _, err := r.present(t, 1, token); err != nil {
		t.Fatal(err)
	}
	last := len(token) - 1
	for _, again := range []string{token + "\n", strings.Replace(token, ".", ".\r\n", 1), token[:last] + string(token[last]+1), token + "="} {
		if _, err := r.present(t, 2, again); err == nil {
			t.Error("a used token was accepted in another form")
		}
	}
	if a, b := credentialOf("i", "", "h.p.s"), credentialOf("i", "", "h.p.t"); a != b {
		t.Error("another signature makes the token another one")
	}
	if credentialOf("i", "1", "h.p.s") == credentialOf("j", "1", "h.p.s") || credentialOf("i", "1", "h.p.s") == credentialOf("i", "2", "h.p.s") {
		t.Error("different tokens are one")
	}
}

// Machines try again by themselves. They must not come back with the old token after somebody has ended their session.
func TestKilledMachineStaysOut(t *testing.T) {
	c := newCluster(t)
	r := newRig(t, c.config())
	token := c.token(t, func(c, _ object) { c["iat"] = time.Now().Unix() - 10 })
	if _, err := r.present(t, 1, token); err != nil {
		t.Fatal(err)
	}
	for reason, out := range map[session.Reason]bool{
		session.ReasonKilled: true, session.ReasonLogout: true, session.ReasonProvider: true, session.ReasonPolicy: true, session.ReasonCutoff: true,
		session.ReasonAbsolute: false, session.ReasonIdle: false, session.ReasonSuperseded: false,
	} {
		r.table.end(session.Key{1}, session.End{Reason: reason, At: time.Now()})
		_, err := r.present(t, 1, token)
		if out {
			wantCode(t, string(reason), err, api.CodeTokenUsed, string(reason))
		} else if err != nil {
			t.Errorf("%s: %v", reason, err)
		}
	}
	r.table.end(session.Key{1}, session.End{Reason: session.ReasonKilled, At: time.Now().Add(-time.Minute)})
	if _, err := r.present(t, 1, c.token(t, nil)); err != nil {
		t.Errorf("a token from after the kill: %v", err)
	}
}

// If the issuer's clock is ahead, the token of a killed machine seems to be newer than the kill.
func TestKilledMachineWithAClockAhead(t *testing.T) {
	c := newCluster(t)
	r := newRig(t, c.config())
	ahead := func(c, _ object) { c["iat"] = time.Now().Unix() + 50 }
	token := c.token(t, ahead)
	if _, err := r.present(t, 1, token); err != nil {
		t.Fatal(err)
	}
	r.table.end(session.Key{1}, session.End{Reason: session.ReasonKilled, At: time.Now()})
	_, err := r.present(t, 1, token)
	wantCode(t, "the old token", err, api.CodeTokenUsed, "killed")
	if _, err := r.present(t, 1, c.token(t, func(c, h object) { ahead(c, h); c["jti"] = "next" })); err != nil {
		t.Errorf("a new token: %v", err)
	}
}

func TestSessionsEndWithTheToken(t *testing.T) {
	c := newCluster(t)
	exp := time.Unix(time.Now().Unix()+600, 0)
	for outlive, want := range map[bool]time.Time{false: exp, true: {}} {
		cfg := c.config()
		cfg.OutliveToken = outlive
		r := newRig(t, cfg)
		if _, err := r.present(t, 1, c.token(t, func(c, _ object) { c["exp"] = exp.Unix() })); err != nil || !r.table.last.NotAfter.Equal(want) || r.table.last.Credential.IsZero() {
			t.Errorf("outlive %v: %v, %+v; want not after %v", outlive, err, r.table.last, want)
		}
	}
}

func TestUnverifiedAddress(t *testing.T) {
	c := newCluster(t)
	for _, trusted := range []bool{false, true} {
		cfg := c.config()
		cfg.TrustUnverifiedEmail = trusted
		r := newRig(t, cfg)
		token := c.token(t, func(c, _ object) { c["email"], c["email_verified"] = "a@example.com", false })
		if _, err := r.present(t, 1, token); err != nil || r.table.last.Identity.EmailUnverified == trusted {
			t.Errorf("trusted %v: %+v, %v", trusted, r.table.last.Identity, err)
		}
	}
}

func TestRules(t *testing.T) {
	c := newCluster(t)
	broken := errors.New("no such key: SECRET-RULE")
	for _, tc := range []struct {
		name  string
		cfg   func(*Issuer)
		admit bool
	}{
		{"allow alone", func(c *Issuer) {
			c.Subjects = nil
			c.Allow = func(v object) (bool, error) { return v["kubernetes.io"].(object)["namespace"] == "prod", nil }
		}, true},
		{"allow is false", func(c *Issuer) { c.Allow = func(object) (bool, error) { return false, nil } }, false},
		{"allow fails", func(c *Issuer) { c.Allow = func(object) (bool, error) { return true, broken } }, false},
		{"no subject matches", func(c *Issuer) {
			c.Subjects = []string{"nobody"}
			c.Allow = func(object) (bool, error) { return true, nil }
		}, false},
		{"exact subject", func(c *Issuer) { c.Subjects = []string{"x", "system:serviceaccount:prod:backup"} }, true},
		{"not a regexp", func(c *Issuer) { c.Subjects = []string{"system.serviceaccount.prod.backup", ".*", "[a-z:]+"} }, false},
		{"stars", func(c *Issuer) { c.Subjects = []string{"system:*:*:back*p"} }, true},
		{"one star", func(c *Issuer) { c.Subjects = []string{"*"} }, false},
	} {
		cfg := c.config()
		tc.cfg(&cfg)
		r := newRig(t, cfg)
		_, err := r.present(t, 1, c.token(t, nil))
		if tc.admit {
			if err != nil {
				t.Errorf("%s: %v", tc.name, err)
			}
			continue
		}
		wantCode(t, tc.name, err, api.CodeForbidden, "isn't allowed to sign in")
		if r.counts.Of(EventDenied) != 1 || strings.Contains(fmt.Sprintf("%+v", err), "SECRET") {
			t.Errorf("%s: counted %v, answered %v", tc.name, r.counts, err)
		}
	}
}

func TestAccessTokens(t *testing.T) {
	c := newCluster(t)
	cfg := c.config()
	cfg.AccessTokens = true
	r := newRig(t, cfg)
	for typ, ok := range map[string]bool{"at+jwt": true, "application/at+jwt": true, "JWT": true, "logout+jwt": false} {
		if _, err := r.present(t, 1, c.token(t, func(_, h object) { h["typ"] = typ })); (err == nil) != ok {
			t.Errorf("%s: %v", typ, err)
		}
	}
}

func TestChoiceOfIssuer(t *testing.T) {
	c := newCluster(t)
	one, two := c.config(), c.config()
	two.Name, two.Audience = "other", "elsewhere"
	r := newRig(t, one, two)
	ask := func(name string) error {
		_, err := r.SignIn(t.Context(), session.Key{1}, pod, api.LoginToken{Token: c.token(t, nil), Machine: name})
		return err
	}
	wantCode(t, "no name", ask(""), api.CodeChooseMachine, "multiple machines")
	wantCode(t, "wrong name", ask("x\x1b"), api.CodeChooseMachine, "no machine named \"x\"")
	wantCode(t, "the other", ask("other"), api.CodeTokenRefused, "aud")
	if err := ask("prod"); err != nil {
		t.Errorf("by name: %v", err)
	}
	use, err := r.Prepare([]Issuer{one})
	if err != nil {
		t.Fatal(err)
	}
	wantCode(t, "before the new list is used", ask(""), api.CodeChooseMachine, "multiple machines")
	if use(); ask("") != nil {
		t.Errorf("after a reload: %v", ask(""))
	}
	bad := one
	bad.Audience = ""
	if _, err := r.Prepare([]Issuer{bad}); err == nil || !strings.Contains(err.Error(), "machine prod") || ask("") != nil {
		t.Errorf("after a bad reload: %v, %v", err, ask(""))
	}
}

func TestKeysAreNotAvailable(t *testing.T) {
	c := newCluster(t)
	c.refused.Store(true)
	r := newRig(t, c.config())
	_, err := r.present(t, 1, c.token(t, nil))
	wantCode(t, "keys refused", err, api.CodeUnavailable, "keys")
	if strings.Contains(err.Error(), c.URL) {
		t.Errorf("the answer has details of the network: %v", err)
	}
	c.refused.Store(false)
	if _, err := r.present(t, 1, c.token(t, nil)); err != nil {
		t.Errorf("with the keys: %v", err)
	}
	untrusted := c.config()
	untrusted.CA = nil
	_, err = newRig(t, untrusted).present(t, 1, c.token(t, nil))
	wantCode(t, "an unknown authority", err, api.CodeUnavailable, "keys")
}

func TestSessionNotCreated(t *testing.T) {
	c := newCluster(t)
	for _, tc := range []struct {
		err               error
		event, code, want string
	}{
		{&api.Error{Code: api.CodeTooMany, Message: "too many sessions", Hint: "wait"}, EventFailed, api.CodeTooMany, "too many"},
		{fmt.Errorf("create session: %w: killed", session.ErrCutoff), EventReplayed, api.CodeTokenUsed,
			"were terminated after"},
		{fmt.Errorf("create session: %w: provider-revoked", session.ErrNotFresh), EventReplayed, api.CodeTokenUsed, "doesn't show that they have"},
	} {
		r := newRig(t, c.config())
		r.table.fail = tc.err
		_, err := r.present(t, 1, c.token(t, nil))
		var e *api.Error
		if !errors.As(err, &e) || e.Code != tc.code || !strings.Contains(e.Message, tc.want) || e.Hint == "" || r.counts.Of(tc.event) != 1 {
			t.Errorf("%v: %v, %v", tc.err, err, r.counts)
		}
	}
}

func TestFailuresAreLimited(t *testing.T) {
	c := newCluster(t)
	r := newRig(t, c.config())
	for range 1000 {
		if _, err := r.SignIn(t.Context(), session.Key{1}, pod, api.LoginToken{Token: "x"}); err == nil {
			t.Fatal("accepted")
		}
	}
	if n := r.counts.Of(EventRefused); n > 100 || r.counts.Of(EventLimited) != 1000-n {
		t.Errorf("counts %v", r.counts)
	}
	if _, err := r.SignIn(t.Context(), session.Key{2}, pod, api.LoginToken{Token: c.token(t, nil)}); err != nil {
		t.Errorf("a good token from that source is refused, too: %v", err)
	}
}

// A * never matches a separator.
func FuzzSubjectPattern(f *testing.F) {
	f.Add("a:*:c", "b")
	f.Add("*", "a:b")
	f.Add("[", "\n")
	f.Fuzz(func(t *testing.T, pattern, filling string) {
		p, err := compileSubject(pattern)
		if err != nil {
			return
		}
		subject := strings.ReplaceAll(pattern, "*", filling)
		within := !strings.ContainsAny(filling, ":/") && utf8.ValidString(filling) || !strings.Contains(pattern, "*")
		if within && !p.MatchString(subject) {
			t.Fatalf("%q does not match %q", pattern, subject)
		}
		if p.MatchString(subject) && strings.Count(subject, ":") != strings.Count(pattern, ":") {
			t.Fatalf("%q matches %q", pattern, subject)
		}
	})
}

// Whatever an issuer signs, encoding/json reads the same subject and times as this package.
func FuzzClaims(f *testing.F) {
	key := jwt.NewKey(f, "k")
	i, err := newIssuer(Issuer{Name: "m", Issuer: "i", Audience: "us", MaxAge: time.Hour, GroupsClaim: "groups", JWKS: jwt.Set(key),
		Allow: func(object) (bool, error) { return true, nil }})
	if err != nil {
		f.Fatal(err)
	}
	for _, seed := range []string{
		`{"iss":"i","aud":"us","sub":"a","iat":NOW,"exp":1e10}`, `{"iss":"i","aud":["us"],"sub":"a","iat":NOW.5,"exp":1e10,"jti":"x"}`,
		`{"iss":"i","ISS":"j","aud":"us","sub":"a","iat":NOW,"exp":1e10}`, `{"iss":"i","aud":"us","sub":"a","iat":1,"exp":1e10}`, `[]`,
	} {
		f.Add([]byte(strings.Replace(seed, "NOW", fmt.Sprint(time.Now().Unix()), 1)))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		token, err := i.verify(t.Context(), key.Sign(t, key.Header(), string(payload)))
		if err != nil {
			return
		}
		var loose struct {
			Iss, Sub string
			Exp, Iat float64
		}
		now := float64(time.Now().Unix())
		if err := json.Unmarshal(payload, &loose); err != nil || loose.Iss != "i" || loose.Sub != token.identity.Subject || loose.Exp < now || loose.Iat < now-3601 {
			t.Fatalf("%q was accepted: %+v, %v", payload, token, err)
		}
	})
}

func TestABearerTokenSignsNobodyIn(t *testing.T) {
	c := newCluster(t)
	bearer := c.config()
	bearer.Bearer = true
	r := newRig(t, bearer)
	token := c.token(t, nil)

	if _, err := r.Identify(t.Context(), pod, token); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"", bearer.Name} {
		if s, err := r.SignIn(t.Context(), session.Key{1}, pod, api.LoginToken{Token: token, Machine: name}); err == nil {
			t.Errorf("with the machine %q: %+v", name, s)
		}
	}
}
