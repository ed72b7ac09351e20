// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
)

func upgrade(t testing.TB, a *harness.Agent) {
	t.Helper()
	a.MustCurfew(t, "upgrade", "--run", filepath.Join(a.Dir, "run"))
}

// upgradeAtEachStep makes a user's browser wait for an upgrade before each page of the agent and before the client's.
func (u *user) upgradeAtEachStep(upgrades *int) {
	u.visit = func(t testing.TB, link string) {
		u.browser = oidc.NewBrowser(u.name, u.roots(t))
		page, err := u.browser.Walk(t.Context(), link, func(to *url.URL) bool {
			if to.Host == u.agent.Gateway || to.Query().Has("code") {
				upgrade(t, u.agent)
				*upgrades++
			}
			return false
		})
		if err != nil || page.Status >= 400 {
			t.Fatalf("browser: %+v, %v", page, err)
		}
	}
}

// The provider revokes a grant whose refresh token is used twice.
func TestSignInAndTokensSurviveUpgrades(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", ", revalidate: {every: 1s}")
	hers, upgrades := s.alice.psql(t), 0
	carol := &user{agent: s.agent, home: t.TempDir(), name: "carol"}
	carol.upgradeAtEachStep(&upgrades)
	if r := carol.login(t); r.Code != 0 || upgrades < 3 {
		t.Fatalf("after %d upgrades: %+v", upgrades, r)
	}
	waitRefreshes(t, s.provider, 6)
	hers.mustRun(t)
	for name, c := range map[string]*user{"carol": carol, "alice": s.alice} {
		running := c.psql(t)
		if err := s.provider.RevokeGrants(name); err != nil {
			t.Fatal(err)
		}
		running.mustEnd(t)
		if r := c.curfew(t, "status"); !strings.Contains(r.Stderr, "the grant is revoked") {
			t.Errorf("status: %+v", r)
		}
	}
	hers.mustEnd(t)
}

func TestSAMLSignInSurvivesUpgrades(t *testing.T) {
	t.Parallel()
	gateway := fmt.Sprintf("127.0.0.1:%d", peers.FreePort(t))
	_, yaml := startSAML(t, gateway, nil, func(*simplesaml.Agent) {})
	agent := harness.Start(t, harness.Config{Gateway: gateway, Extra: yaml,
		Services: fmt.Sprintf("  - {name: echo, upstream: %q, allow: 'true'}\n", peers.StartEcho(t))})
	alice, upgrades := &user{agent: agent, home: t.TempDir(), name: "alice"}, 0
	(&user{agent: agent, home: t.TempDir(), name: "alice"}).mustLogin(t) // the provider has been reached
	alice.upgradeAtEachStep(&upgrades)
	if r := alice.login(t); r.Code != 0 || upgrades < 4 {
		t.Fatalf("after %d upgrades: %+v", upgrades, r)
	}
}
