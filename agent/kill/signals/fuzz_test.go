// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/test/kit/jwt"
)

// FuzzSET checks that only valid SETs have an effect, and only on users of the transmitter's issuers.
func FuzzSET(f *testing.F) {
	now := time.Unix(1_700_000_000, 0)
	cfg := Transmitter{Issuer: other, Issuers: []string{provider}, MaxAge: time.Hour}
	r := newSetReader(&cfg, nil, func() time.Time { return now })
	who := subjectsOf(&cfg)
	for _, seed := range []string{
		`{"iat":1700000000,"jti":"1","sub_id":{"format":"iss_sub","iss":"https://idp.example","sub":"a"},"events":{"` + revoked + `":{}}}`,
		`{"iat":1700000000,"jti":"1","events":{"` + revoked + `":{"subject":{"format":"email","email":"a"},"reason_user":{"en":"x"}}}}`,
		`{"iat":1700000000,"jti":"1","events":{"` + caepTypes + `device-compliance-change":{"current_status":"compliant"}}}`,
		`{"iat":1700000000,"jti":"1","exp":1,"events":{"` + typeVerification + `":{"state":"x"}}}`,
		`{"iat":1700000000,"jti":"1","JTI":"2","events":{}}`, `{"iat":"x","events":[]}`, `{}`, `[]`, "\xff",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		c, err := jose.ParseClaims(payload)
		if err != nil {
			return
		}
		var s set
		if errors.Join(r.checkInstants(c), r.checkOthers(c), s.readClaims(c)) != nil {
			return
		}
		if c["exp"] != nil || c["sub"] != nil || s.jti == "" || len(s.events) == 0 || len(s.names()) > maxEvents*(jose.MaxText+2) {
			t.Fatalf("%q was accepted, although it is invalid", payload)
		}
		v, err := s.effect(&cfg, who, []string{"tenant"})
		if err == nil && (v.order == noEffect) != (len(v.targets) == 0) {
			t.Fatalf("%q: order %v about %v", payload, v.order, v.targets)
		}
		checkMatches(t, v.targets)
		if end := v.sessionEnd(&cfg, now); len(end.Message) > jose.MaxText || !jose.IsPrintable(end.Message) {
			t.Fatalf("%q: users are told %q", payload, end.Message)
		}
	})
}

// checkMatches checks that the matches select only users of provider.
func checkMatches(t *testing.T, list []session.Match) {
	t.Helper()
	for _, m := range list {
		if m.Issuer != provider || m.Check() != nil || !jose.IsPrintable(m.Subject+m.Email+m.SID) {
			t.Fatalf("%+v selects other users", m)
		}
	}
}

// FuzzToken checks that only tokens that the transmitter has signed are accepted.
func FuzzToken(f *testing.F) {
	g := newRig(f)
	r := g.receiver()
	good := g.sign(g.claims(revoked, alice(), nil))
	for _, seed := range []string{good, good[:len(good)-3], strings.Replace(good, ".", "..", 1), "", "..", "x.y.z", `{"payload":"e30"}`,
		jwt.SignHMAC(f, jwt.Set(g.key), object{"alg": "HS256", "typ": "secevent+jwt"}, encode(f, g.claims(revoked, alice(), nil)))} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, token string) {
		if err := r.take(t.Context(), token, "fuzz"); err == nil && token != good {
			t.Fatalf("%q was accepted", token)
		}
	})
}

// FuzzSubject checks that a subject selects only users of the transmitter's issuers.
func FuzzSubject(f *testing.F) {
	for _, tc := range subjectCases {
		f.Add([]byte(encode(f, tc.subject)))
	}
	f.Add([]byte(`{"format":"email","email":"a","EMAIL":"b"}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		for _, cfg := range []Transmitter{{}, {Opaque: MeansUser}, {SessionIDs: IsUnknown}} {
			cfg.Issuers = []string{provider}
			found, err := subjectsOf(&cfg).find(raw, []string{"group"})
			if err == nil && len(found) == 0 || len(found) > maxAliases {
				t.Fatalf("%q means %v", raw, found)
			}
			checkMatches(t, found)
		}
	})
}

// FuzzKill checks that a webhook that is limited to an issuer selects only users of this issuer, and never all of them.
func FuzzKill(f *testing.F) {
	for _, seed := range []string{`{"subject":"a"}`, `{"issuer":"https://idp.example","email":"a","reason":"x"}`, `{"sid":"1"}`, `{"session":"x"}`, `{}`,
		`{"subject":"a","SUBJECT":"b"}`, `{"issuer":"https://other.example","subject":"a"}`, `{"Issuer":"x"}`, `null`, "\xff"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		h := hook{cfg: Webhook{Issuer: provider}}
		who, reason, err := h.parse(body)
		if err != nil {
			return
		}
		checkMatches(t, []session.Match{who})
		if len(reason) > jose.MaxText || !jose.IsPrintable(reason) {
			t.Fatalf("users are told %q", reason)
		}
	})
}

// FuzzSets checks that the events in the answer to a poll are sorted.
func FuzzSets(f *testing.F) {
	for _, seed := range []string{`{"sets":{"a":"x","b":"y"},"moreAvailable":true}`, `{"sets":{}}`, `{"sets":{"a":"x","a":"y"}}`, `{"sets":null}`, `{"sets":{"a":null}}`, `{}`, `[]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, answer []byte) {
		sets, _, err := parseSets(answer)
		if err == nil && !slices.IsSortedFunc(sets, func(a, b delivered) int { return strings.Compare(a.jti, b.jti) }) {
			t.Fatalf("%q: %v", answer, sets)
		}
	})
}

// FuzzStream checks that a stream is accepted only if the agent would accept its events.
func FuzzStream(f *testing.F) {
	cfg := Transmitter{Issuer: provider, Audience: us}
	for _, seed := range []string{`{"stream_id":"s","iss":"https://idp.example","aud":"curfew.example"}`, `{"stream_id":"s","iss":"https://idp.example","aud":["curfew.example","x"]}`,
		`{"stream_id":"","iss":"","aud":[]}`, `{"aud":{}}`, `{"stream_id":"s","status":"paused"}`, `[{}]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if s, err := readStream(raw, &cfg); err == nil && (s.ID == "" || s.Issuer != provider || !slices.Equal(s.Audience, []string{us}) || s.Delivery.Authorization != "") {
			t.Fatalf("%q is %+v", raw, s)
		}
		if s, err := readStatus(raw, "s"); err == nil && (s.ID != "s" || !slices.Contains(statuses, s.Status)) {
			t.Fatalf("%q is %+v", raw, s)
		}
		_, _ = readStreams(raw, &cfg)
		_ = unmarshal(raw, &Metadata{})
	})
}
