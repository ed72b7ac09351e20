// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
)

// An administrator revokes a user's grant at the provider, which notifies no one. The agent finds out at the next refresh, also after a
// restart.
func TestRevokedGrant(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", ", revalidate: {every: 1s}")
	hers, his := s.alice.Psql(t), s.bob.Psql(t)
	kit.Check(t, s.Provider.RevokeGrants("alice"))
	hers.MustEnd(t)
	if r := s.alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the grant was revoked") {
		t.Errorf("status: %+v", r)
	}
	his.MustRun(t)
	his.Stop() // the agent stops without a delay, and does not interrupt a refresh
	<-his.Done
	harness.Signal(t, s.Agent.EnforcerPID(), syscall.SIGTERM)
	s.Agent.WaitExit(t)
	s.Agent.Run(t)
	his = s.bob.Psql(t)
	waitRefreshes(t, s.Provider, 2) // the first one uses a stored token
	his.MustRun(t)
	kit.Check(t, s.Provider.RevokeGrants("bob"))
	his.MustEnd(t)
}

// waitRefreshes waits until the provider has answered n more refreshes.
func waitRefreshes(t *testing.T, p *oidc.Provider, n int) {
	t.Helper()
	before := kit.Must(p.Tokens())(t)
	harness.Eventually(t, fmt.Sprint(n, " refreshes"), func() error {
		now, err := p.Tokens()
		if err == nil && len(now) < len(before)+3*n { // each refresh issues an access, a refresh and an ID token
			err = fmt.Errorf("%d tokens, %d before", len(now), len(before))
		}
		return err
	})
}

// A thief uses an old refresh token, for example from a core dump. The provider detects the reuse and revokes the grant, and the session
// ends. The session of another user continues.
func TestStolenRefreshToken(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", ", revalidate: {every: 1s}")
	hers, his := s.alice.Psql(t), s.bob.Psql(t)
	tokens, err := s.Provider.Tokens()
	if err != nil || len(tokens) < 3 {
		t.Fatal(tokens, err)
	}
	stolen := tokens[1] // the first three tokens are alice's access, refresh and ID token
	harness.Eventually(t, "the agent to use and replace the token", func() error {
		active, err := s.Provider.Active(t.Context(), "curfew", "s3cret", stolen)
		if err == nil && active {
			err = errors.New("the token is still valid")
		}
		return err
	})
	hers.MustRun(t)
	if code, err := s.Provider.Refresh(t.Context(), "curfew", "s3cret", stolen); err != nil || code != "invalid_grant" {
		t.Errorf("the reused token gives %q, %v", code, err)
	}
	hers.MustEnd(t)
	if r := s.alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the identity provider terminated it") {
		t.Errorf("status: %+v", r)
	}
	his.MustRun(t)
}

// A user leaves a group at the provider. Connections that need the group end. The session continues.
func TestClaimsThatChange(t *testing.T) {
	t.Parallel()
	s := newSite(t, `"dba" in identity.groups`, ", revalidate: {every: 1s}")
	hers, his := s.alice.Psql(t), s.bob.Psql(t)
	kit.Check(t, s.Provider.SetClaims("alice", oidc.Claims{"name": "Alice", "groups": []string{"sales"}}))
	hers.MustEnd(t)
	if r := s.alice.Curfew(t, "status"); r.Code != 0 || strings.Contains(r.Stdout, "\ndb ") {
		t.Errorf("status: %+v", r)
	}
	his.MustRun(t)
}

// Sessions survive an outage of the provider until the grace period ends.
func TestOutage(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	s := newSite(t, "true", ", revalidate: {every: 1s, grace: 15s}")
	hers := s.alice.Psql(t)
	s.Provider.Stop()
	kit.Eventually(t, "a failed revalidation", func() bool {
		return strings.Contains(s.Agent.Metrics(t), `result="revalidate-failed"`)
	})
	hers.MustRun(t)
	hers.MustEnd(t)
	if r := s.alice.Curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "not-revalidated") {
		t.Errorf("status: %+v", r)
	}
	s.Provider = oidc.Start(t, s.Options)
	s.alice.MustLogin(t)
}
