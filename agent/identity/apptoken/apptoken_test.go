// SPDX-License-Identifier: Apache-2.0

package apptoken

import (
	"encoding/json"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestTokenEndsWithItsSession(t *testing.T) {
	now := time.Unix(1e9, 0)
	i, err := New("https://gw.example.com", func() time.Time { return now })
	if err != nil {
		t.Fatal(err)
	}
	for left, want := range map[time.Duration]time.Duration{time.Minute: time.Minute, time.Hour: Lifetime} {
		token, err := i.Token(&session.Session{Deadline: now.Add(left)}, "https://wiki.example.com", maxSize)
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.ES256})
		var c claims
		if err == nil {
			err = parsed.UnsafeClaimsWithoutVerification(&c)
		}
		if err != nil || !c.Expiry.Time().Equal(now.Add(want)) {
			t.Errorf("%v before the end: %+v, %v", left, c.Expiry, err)
		}
	}
}

// An application gets the keys at any node, and checks the tokens of all.
func TestAnyNodePublishesAllKeys(t *testing.T) {
	now := time.Now()
	clock := func() time.Time { return now }
	var nodes []*Issuer
	for range 3 {
		i, err := New("https://gw.example.com", clock)
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, i)
	}
	alive := nodes[1:]
	removed := ""
	keys := nodes[0].Keys(func() map[string][]byte {
		answers := map[string][]byte{"3": []byte(`{"kty":"oct","kid":"x","k":"AAAA"}`), "4": []byte("x")}
		for i, n := range alive {
			key, err := n.PublicKey()
			if err != nil {
				t.Fatal(err)
			}
			answers[strconv.Itoa(i+1)] = key
		}
		return answers
	}, func(node string) bool { return node == removed })
	published := func() (set jose.JSONWebKeySet) {
		w := httptest.NewRecorder()
		keys.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		if err := json.Unmarshal(w.Body.Bytes(), &set); err != nil {
			t.Fatal(err)
		}
		return set
	}
	set := published()
	if len(set.Keys) != 3 {
		t.Fatalf("%d keys: %+v", len(set.Keys), set)
	}
	for _, n := range nodes {
		token, err := n.Token(&session.Session{Identity: session.Identity{Issuer: "https://idp.example", Subject: "alice", Groups: []string{"dba"}}, Deadline: now.Add(time.Hour)}, "https://wiki.example.com", maxSize)
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.ES256})
		if err != nil {
			t.Fatal(err)
		}
		var c claims
		err = parsed.Claims(set.Key(parsed.Headers[0].KeyID)[0].Key, &c)
		if err == nil {
			err = c.Validate(jwt.Expected{Issuer: "https://gw.example.com", Subject: "alice", AnyAudience: jwt.Audience{"https://wiki.example.com"}, Time: now})
		}
		if err != nil || len(c.Groups) != 1 || c.Provider != "https://idp.example" {
			t.Errorf("%+v: %v", c, err)
		}
	}
	alive = nil
	if now = now.Add(askInterval); len(published().Keys) != 3 {
		t.Error("the key of a silent node is gone while its tokens are valid")
	}
	removed = "2"
	if now = now.Add(askInterval); len(published().Keys) != 2 {
		t.Error("the key of a removed node stays")
	}
	if now = now.Add(keepKeys); len(published().Keys) != 1 {
		t.Error("the key of a lost node is still published")
	}
}
