// SPDX-License-Identifier: Apache-2.0

//go:build linux

package oidc_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/oidc"
)

// An administrator revokes a user's grant at the provider, which notifies no one. The agent finds out at the next refresh, also after a
// restart.
func TestRevokedGrant(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", ", revalidate: {every: 1s}")
	hers, his := s.alice.psql(t), s.bob.psql(t)
	if err := s.provider.RevokeGrants("alice"); err != nil {
		t.Fatal(err)
	}
	hers.mustEnd(t)
	if r := s.alice.curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the grant is revoked") {
		t.Errorf("status: %+v", r)
	}
	his.mustRun(t)
	his.stop() // the agent stops without a delay, and does not interrupt a refresh
	<-his.done
	harness.Signal(t, s.agent.EnforcerPID(), syscall.SIGTERM)
	s.agent.WaitExit(t)
	s.agent.Run(t)
	his = s.bob.psql(t)
	waitRefreshes(t, s.provider, 2) // the first one uses a stored token
	his.mustRun(t)
	if err := s.provider.RevokeGrants("bob"); err != nil {
		t.Fatal(err)
	}
	his.mustEnd(t)
}

// waitRefreshes waits until the provider has answered n more refreshes.
func waitRefreshes(t *testing.T, p *oidc.Provider, n int) {
	t.Helper()
	before, err := p.Tokens()
	if err != nil {
		t.Fatal(err)
	}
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
	hers, his := s.alice.psql(t), s.bob.psql(t)
	tokens, err := s.provider.Tokens()
	if err != nil || len(tokens) < 3 {
		t.Fatal(tokens, err)
	}
	stolen := tokens[1] // the first three tokens are alice's access, refresh and ID token
	harness.Eventually(t, "the agent to use and replace the token", func() error {
		active, err := s.provider.Active(t.Context(), "curfew", "s3cret", stolen)
		if err == nil && active {
			err = errors.New("the token is still valid")
		}
		return err
	})
	hers.mustRun(t)
	if code, err := s.provider.Refresh(t.Context(), "curfew", "s3cret", stolen); err != nil || code != "invalid_grant" {
		t.Errorf("the reused token gives %q, %v", code, err)
	}
	hers.mustEnd(t)
	if r := s.alice.curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "the identity provider ended it") {
		t.Errorf("status: %+v", r)
	}
	his.mustRun(t)
}

// A user leaves a group at the provider. Connections that need the group end. The session continues.
func TestClaimsThatChange(t *testing.T) {
	t.Parallel()
	s := newSite(t, `"dba" in identity.groups`, ", revalidate: {every: 1s}")
	hers, his := s.alice.psql(t), s.bob.psql(t)
	if err := s.provider.SetClaims("alice", oidc.Claims{"name": "Alice", "groups": []string{"sales"}}); err != nil {
		t.Fatal(err)
	}
	hers.mustEnd(t)
	if r := s.alice.curfew(t, "status"); r.Code != 0 || strings.Contains(r.Stdout, "\ndb ") {
		t.Errorf("status: %+v", r)
	}
	his.mustRun(t)
}

// Sessions survive an outage of the provider until the grace period ends.
func TestOutage(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", ", revalidate: {every: 1s, grace: 15s}")
	hers := s.alice.psql(t)
	s.provider.Stop()
	kit.Eventually(t, "a failed revalidation", func() bool {
		return strings.Contains(s.agent.Metrics(t), `result="revalidate-failed"`)
	})
	hers.mustRun(t)
	hers.mustEnd(t)
	if r := s.alice.curfew(t, "status"); r.Code != 4 || !strings.Contains(r.Stderr, "not-revalidated") {
		t.Errorf("status: %+v", r)
	}
	s.provider = oidc.Start(t, s.options)
	s.alice.mustLogin(t)
}
