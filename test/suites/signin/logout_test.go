// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// site is an agent in front of a database, with a provider and two signed-in users.
type site struct {
	*sso.Deployment
	alice *sso.User
	bob   *sso.User
}

// newSite starts a site. more is YAML for the agent's provider.
func newSite(t testing.TB, allow, more string) *site {
	t.Helper()
	s := &site{Deployment: sso.Deploy(t, fmt.Sprintf("  - {name: db, protocol: postgres, upstream: %q, allow: %q}\n", peers.Postgres(t), allow), more, "")}
	s.alice, s.bob = sso.NewUser(t, s.Agent, "alice"), sso.NewUser(t, s.Agent, "bob")
	s.alice.MustLogin(t)
	s.bob.MustLogin(t)
	return s
}

// When a user signs out at the provider, a running psql ends.
func TestLogoutAtTheProvider(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	s := newSite(t, "true", "")
	his := s.bob.Psql(t)
	s.timeSignOut(t)
	if r := s.alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the identity provider terminated it") {
		t.Errorf("status: %+v", r)
	}
	if r := s.bob.Curfew(t, "status"); r.Code != 0 {
		t.Errorf("the session of another user: %+v", r)
	}
	his.MustRun(t)
	s.alice.MustLogin(t)
}

// BenchmarkLogoutAtTheProvider reports the longest time from a sign-out to the end of psql.
func BenchmarkLogoutAtTheProvider(b *testing.B) {
	s := newSite(b, "true", "")
	var longest time.Duration
	for b.Loop() {
		longest = max(longest, s.timeSignOut(b))
		s.alice.MustLogin(b)
	}
	b.ReportMetric(longest.Seconds()*1000, "ms-until-cut")
}

// timeSignOut signs alice out at the provider. It returns the time until her psql ends.
func (s *site) timeSignOut(t testing.TB) time.Duration {
	t.Helper()
	hers, began := s.alice.Psql(t), time.Now()
	kit.Check(t, s.alice.Browser.SignOut(t.Context(), s.Provider))
	hers.MustEnd(t)
	return hers.Ended.Sub(began)
}
