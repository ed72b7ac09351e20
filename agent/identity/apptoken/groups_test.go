// SPDX-License-Identifier: Apache-2.0

package apptoken

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestTokenHasOddGroupsExactly(t *testing.T) {
	i, err := New("https://agent.test", time.Now)
	if err != nil {
		t.Fatal(err)
	}
	odd := []string{"Sales\u00a0EMEA", "営業\u3000一課", " ops", "a,b\n", strings.Repeat("x", 2048)}
	raw, err := i.Token(&session.Session{Identity: session.Identity{Groups: odd}}, "https://app.test", maxSize)
	if err != nil {
		t.Fatal(err)
	}
	token, err := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		t.Fatal(err)
	}
	var got claims
	if err := token.Claims(i.public, &got); err != nil || !slices.Equal(got.Groups, odd) {
		t.Errorf("%q, %v", got.Groups, err)
	}
}

func TestTokenSaysThatGroupsDoNotFit(t *testing.T) {
	i, err := New("https://agent.test", time.Now)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range []int{100, 250} {
		groups := slices.Repeat([]string{"00000000-0000-0000-0000-000000000000"}, n)
		raw, err := i.Token(&session.Session{Identity: session.Identity{Groups: groups}}, "https://app.test", maxSize)
		if err != nil || len(raw) > maxSize {
			t.Fatalf("%d bytes, %v", len(raw), err)
		}
		token, err := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.ES256})
		if err != nil {
			t.Fatal(err)
		}
		var got claims
		err = token.Claims(i.public, &got)
		if err != nil || n == 100 && len(got.Groups) != n || len(got.Groups)+got.GroupsOmitted != n {
			t.Errorf("%d groups: %d, and %d omitted, %v", n, len(got.Groups), got.GroupsOmitted, err)
		}
	}
}

const maxSize = 8174 // what a header line of nginx leaves for a token
