// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// The provider revokes a grant whose refresh token is used twice.
func TestSignInAndTokensSurviveUpgrades(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", ", revalidate: {every: 1s}")
	hers, upgrades := s.alice.Psql(t), 0
	carol := sso.NewUser(t, s.Agent, "carol")
	carol.UpgradeAtEachStep(&upgrades)
	if r := carol.Login(t); r.Code != 0 || upgrades < 3 {
		t.Fatalf("after %d upgrades: %+v", upgrades, r)
	}
	waitRefreshes(t, s.Provider, 6)
	hers.MustRun(t)
	for name, c := range map[string]*sso.User{"carol": carol, "alice": s.alice} {
		running := c.Psql(t)
		kit.Check(t, s.Provider.RevokeGrants(name))
		running.MustEnd(t)
		if r := c.Curfew(t, "status"); !strings.Contains(r.Stderr, "the grant was revoked") {
			t.Errorf("status: %+v", r)
		}
	}
	hers.MustEnd(t)
}
