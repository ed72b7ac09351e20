// SPDX-License-Identifier: Apache-2.0

package tokenstore

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestLateRevocationsYieldToPendingSignIns(t *testing.T) {
	take := func(r *rig) Grant {
		g, _ := r.Take(session.ID{1})
		return g
	}
	for name, queue := range map[string]func(*testing.T, *rig){
		"retry of a sign-out": func(t *testing.T, r *rig) {
			r.provider.FailRevokes.Store(1)
			if r.Revoke(t.Context(), take(r)) == nil {
				t.Fatal("the first attempt has worked")
			}
		},
		"retry of a kill": func(t *testing.T, r *rig) {
			r.provider.FailRevokes.Store(1)
			r.RevokeSession(session.ID{1})
			first, _, _ := r.nextRevocation(time.Now())
			r.work(t.Context(), first)
		},
		"replaced session": func(_ *testing.T, r *rig) { r.RevokeReplaced(take(r)) },
		"ended before a restart": func(t *testing.T, r *rig) {
			r.sessions.live = false
			r.restart(t)
		},
	} {
		for _, tc := range []struct {
			name        string
			pendingHere bool
			after       time.Duration
			revoked     bool
		}{
			{"waits", true, time.Minute, false},
			{"waits only for a while", true, maxPostponement + time.Minute, true},
			{"ignores other providers", false, time.Minute, true},
		} {
			t.Run(name+" "+tc.name, func(t *testing.T) {
				r := newRig(t, nil)
				queue(t, r)
				r.cfg.People = &nobody{pending: map[Provider]bool{r.providers.All()[0]: tc.pendingHere, &openid.Provider{}: true}}
				_, wait, revoked := r.nextRevocation(time.Now().Add(tc.after))
				if revoked != tc.revoked || wait > postponeCheck {
					t.Errorf("revoked: %v; the next check comes after %v", revoked, wait)
				}
			})
		}
	}
}

func TestPendingSignInDoesNotDelayTheRevocationOfAKill(t *testing.T) {
	r := newRig(t, nil)
	r.cfg.People = &nobody{pending: map[Provider]bool{r.providers.All()[0]: true}}
	r.RevokeSession(session.ID{1})
	if _, _, due := r.nextRevocation(time.Now()); !due {
		t.Error("the revocation waits")
	}
}
