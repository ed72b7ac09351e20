// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestKilledMachineNeedsALaterToken(t *testing.T) {
	r, _, _ := newRegistry(t)
	signIn := func(key, token byte, age time.Duration) (session.Session, error) {
		n := aMachine(key, time.Time{})
		n.Credential, n.Authenticated = session.Credential{token}, time.Now().Add(-age)
		return r.Create(t.Context(), n)
	}
	killed, err1 := signIn(1, 1, time.Minute)
	_, err2 := signIn(2, 2, time.Minute)
	if err := errors.Join(err1, err2, r.End(t.Context(), killed.ID, session.End{Reason: session.ReasonKilled})); err != nil {
		t.Fatal(err)
	}
	if _, err := signIn(3, 3, time.Minute); !errors.Is(err, session.ErrCutoff) {
		t.Errorf("an unused earlier token: %v", err)
	}
	if _, err := signIn(2, 2, time.Minute); err != nil {
		t.Errorf("the renewal of another job: %v", err)
	}
	if _, err := signIn(3, 4, -time.Second); err != nil {
		t.Errorf("a later token: %v", err)
	}
}

func TestStepUpKeepsTheAddressAndLeavesOldCookiesBehind(t *testing.T) {
	r, settings, _ := newRegistry(t)
	settings.BindAddresses = true
	n := NewSession{Identity: session.Identity{Subject: "alice", AMR: []string{"pwd"}}, Key: session.Key{1},
		BindAddrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}
	first, err := r.Create(t.Context(), n)
	if err != nil {
		t.Fatal(err)
	}
	for _, factors := range [][]string{{"pwd"}, {"pwd", "otp"}} {
		n.Identity.AMR, n.Identity.AuthTime, n.BindAddrs = factors, time.Now(), nil
		if s, err := r.Create(t.Context(), n); err != nil || !slices.Equal(s.BindAddrs, first.BindAddrs) {
			t.Errorf("%v: bound to %v, %v", factors, s.BindAddrs, err)
		}
		if s, _, err := r.Continued(n.Key, first.ID); (err == nil) != (len(factors) == 1) || !s.Identity.AuthTime.IsZero() {
			t.Errorf("%v: the old cookie has %+v, %v", factors, s.Identity, err)
		}
	}
}
