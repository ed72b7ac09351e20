// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestAnAdministratorClearsAStatement(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 2, Services: shop})
	s.startDatabase(t)
	alice := s.signIn(t, "alice")
	alice.beginStatement(t)
	alice.noteConnection(t, s.back)

	for _, step := range []struct {
		command string
		code    int
		prints  string
	}{
		{"kill --subject alice", 3, "connection " + alice.connection},
		{"clear-statement " + alice.connection, 2, "--reason"},
		{"clear-statement 7 --reason typo", 1, "no statement found for connection 7"},
		{"kill --subject alice", 3, "clear-statement " + alice.connection},
		{"clear-statement --reason only-sleeps " + alice.connection, 0, "cleared: alice's statement on shop"},
		{"kill --subject alice", 0, "no live sessions or running statements"},
	} {
		res := s.front.Curfew(t, strings.Fields(step.command)...)
		if res.Code != step.code || !strings.Contains(res.Stdout+res.Stderr, step.prints) {
			t.Errorf("%+v: %+v", step, res)
		}
	}

	harness.Eventually(t, "the record", func() error {
		trail := s.back.MustCurfew(t, "audit", "--action", "statement").Stdout
		if !strings.Contains(trail, "root@control") || !strings.Contains(trail, "only-sleeps") {
			return errors.New(trail)
		}
		return nil
	})
}

func TestAKillWarnsAfterAPowerCut(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3, Services: shop})
	s.startDatabase(t)
	s.signIn(t, "alice").beginStatement(t)
	harness.Eventually(t, "the note on the disk", func() error {
		_, err := os.Stat(filepath.Join(s.back.State(), "statements", "gap"))
		return err
	})

	harness.Signal(t, s.back.EnforcerPID(), syscall.SIGSTOP)
	harness.Signal(t, s.back.ProxyPID(t), syscall.SIGKILL)
	s.back.Kill(t)
	emptyDir(t, s.back.RunDir())
	s.back.Args = nil
	s.back.Run(t)
	s.WaitJoined(t, s.Nodes...)

	wantWarning := func() {
		res := s.front.Curfew(t, "kill", "--subject", "alice")
		if res.Code != 0 || !strings.Contains(res.Stderr, "power failure or crash are unknown on "+s.back.Name) {
			t.Errorf("want a warning: %+v", res)
		}
	}
	wantWarning()
	s.back.Stop(t)
	wantWarning()
}
