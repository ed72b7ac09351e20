// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestOneUserCannotTakeAllSessions(t *testing.T) {
	r, settings, _ := newRegistry(t)
	settings.Max, settings.MaxPerUser = 5, 3
	for i, c := range []struct {
		user           string
		accepted, live int
	}{{"greedy", 3, 3}, {"colleague", 2, 2}, {"late", 0, 0}, {"admin", 20, adminSessions}} {
		accepted := 0
		for key := range byte(20) {
			_, err := r.Create(t.Context(), NewSession{Identity: session.Identity{Issuer: "idp", Subject: c.user},
				Key: session.Key{byte(i + 1), key}, Method: session.MethodBrowser})
			if err == nil {
				accepted++
			}
		}
		if live, _ := r.Table.CountOf("idp", c.user); accepted != c.accepted || live != c.live {
			t.Errorf("%+v: %d accepted, %d live", c, accepted, live)
		}
	}
}

func TestRenewalsInALoopAreRefused(t *testing.T) {
	r, _, _ := newRegistry(t)
	for i := range maxRenewals + 2 {
		if _, err := r.Create(t.Context(), aMachine(1, time.Time{})); (err != nil) != (i > maxRenewals) {
			t.Fatalf("renewal %d: %v", i, err)
		}
	}
	if r.Table.Count() != 1 {
		t.Error("the session has ended")
	}
}
