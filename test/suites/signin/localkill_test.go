// SPDX-License-Identifier: Apache-2.0

//go:build linux

package signin

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/sso"
)

// kill --local finds a user by the email address while the proxy process hangs. So does a search of the audit trail.
func TestLocalKillByAddress(t *testing.T) {
	t.Parallel()
	s := newSite(t, "true", "")
	u := sso.SignedIn(t, s.Agent, "carol")
	carol, bob := u.Psql(t), s.bob.Psql(t)
	proxy := s.Agent.ProxyPID(t)
	harness.Signal(t, proxy, syscall.SIGSTOP)
	defer func() { _ = syscall.Kill(proxy, syscall.SIGCONT) }() // after a failure
	k, res := s.Agent.KillJSON(t, "--local", "--run", s.Agent.RunDir(), "--subject", "CAROL@example.com")
	if res.Code != 0 || len(k.Sessions) != 1 || k.Destroyed+k.Gone != 1 || !k.Verified {
		t.Fatalf("%+v, %+v", k, res)
	}
	carol.MustEnd(t)
	harness.Signal(t, proxy, syscall.SIGCONT)
	harness.Eventually(t, "all records of the user", func() error {
		text := s.Agent.MustCurfew(t, "audit", "--subject", "Carol@Example.com").Stdout
		for _, action := range []string{"sign-in", "connection", "close", "end", "kill"} {
			if !strings.Contains(text, "  "+action+" ") || strings.Contains(text, "bob") {
				return errors.New(text)
			}
		}
		return nil
	})
	bob.MustRun(t)
}
