// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestASearchForAHostsServiceFindsItsOwnOrders(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3, Service: ", local: true"})
	for _, name := range []string{"alice", "bob", "carol"} {
		u := s.signIn(t, name)
		u.connect(t, s.back)
		if name == "carol" {
			u.noteConnection(t, s.back)
			s.front.MustCurfew(t, "kill", "--connection", u.connection)
		}
	}
	s.front.MustCurfew(t, "kill", "--subject", "alice")
	s.front.MustCurfew(t, "lock", "--subject", "bob", "--reason", "left")

	for _, n := range s.Nodes {
		for _, action := range []string{"", api.AuditKill, api.AuditLock} {
			page, err := s.Nodes[2].Control.AuditRecords(t.Context(),
				api.AuditSearch{Service: "echo." + n.Name, Action: action})
			kit.Check(t, err)

			found := map[string]int{}
			for _, r := range page.Records {
				found[r.Action]++
			}

			want := map[string]int{}
			if n == s.back {
				want = map[string]int{api.AuditKill: 3, api.AuditLock: 1, api.AuditConnection: 1}
			}
			for _, kind := range []string{api.AuditKill, api.AuditLock, api.AuditConnection} {
				if kind == api.AuditConnection {
					found[kind] = min(found[kind], 1)
				}
				if (action == "" || action == kind) && found[kind] != want[kind] {
					t.Errorf("echo.%s, action %q: %d records of %s, want %d", n.Name, action, found[kind], kind, want[kind])
				}
			}
		}
	}

	stopBack(t, s)
	other := s.front.Curfew(t, "audit", "--service", "echo."+s.Nodes[2].Name)
	if other.Code != 0 || !strings.Contains(other.Stderr, "termination requests made on that node are missing") {
		t.Errorf("a search for another host: %+v", other)
	}
	if own := s.front.Curfew(t, "audit", "--service", "echo."+s.back.Name); own.Code != 1 {
		t.Errorf("a search for the stopped host: %+v", own)
	}

	mustEndWith(t, s.front.Screen(t, "drill"), 0,
		`The drill passed on 2 nodes in .*\. It didn't test 1 stopped node\.`)
}

// mustName waits until a dry run for a user names exactly some SSH services.
func mustName(t *testing.T, s *site, user string, services ...string) {
	t.Helper()
	harness.Eventually(t, "the services of "+user, func() error {
		if res, _ := s.front.KillJSON(t, "--subject", user, "--dry-run"); !slices.Equal(res.Untracked, services) {
			return fmt.Errorf("got %q, want %q", res.Untracked, services)
		}
		return nil
	})
}

func TestAKillNamesAnSSHHostAfterAChange(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3, Service: ", protocol: ssh"})
	s.signIn(t, "alice").connect(t, s.back)
	s.signIn(t, "bob").connect(t, s.Nodes[2])
	s.signIn(t, "carol")

	mustName(t, s, "alice", "echo")

	for _, n := range s.Nodes {
		n.Reconfigure(t, "name: echo", "name: box")
	}
	mustName(t, s, "bob", "box")
	mustName(t, s, "carol")

	stopBack(t, s)
	s.front.MustCurfew(t, "cluster", "remove", s.back.Name)
	mustName(t, s, "alice", "box")
}

func TestAKillNamesAnSSHHostThatARestartedGatewayHasLost(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3, Service: ", protocol: ssh"})
	s.signIn(t, "alice").connect(t, s.back)

	s.back.Stop(t)
	s.back.Edit(t, ", protocol: ssh", "")
	s.back.Args = nil
	s.back.Run(t)
	s.WaitJoined(t, s.Nodes...)

	s.signIn(t, "bob") // after the change
	mustName(t, s, "bob")
	mustName(t, s, "alice", "echo")

	stopBack(t, s)
	mustName(t, s, "alice", "echo")
}

func TestARepeatSaysThatAStatementWasForgotten(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3})
	for _, name := range []string{"alice", "bob"} {
		s.signIn(t, name)
		s.front.MustCurfew(t, "kill", "--subject", name)
	}

	// An entry takes an hour to expire, so the test writes the note about it.
	s.back.Stop(t)
	note, err := json.Marshal([]statements.Forgotten{{Issuer: issuer, Subject: "alice", At: time.Now()}})
	kit.Check(t, err)
	dir := filepath.Join(s.back.State(), "statements")
	kit.Check(t, os.MkdirAll(dir, 0o755))
	kit.Check(t, os.WriteFile(filepath.Join(dir, "forgotten"), note, 0o644))
	s.back.Args = nil
	s.back.Run(t)
	s.WaitJoined(t, s.Nodes...)

	repeat := func() {
		t.Helper()
		mustEndWith(t, s.front.Screen(t, "kill", "--subject", "alice"), 0,
			`Access terminated for alice: no live sessions\. `+
				`However, an earlier statement may still be running, .* or .* crash .*`)
		mustEndWith(t, s.front.Screen(t, "kill", "--subject", "bob"), 0,
			`Access terminated for bob: no live sessions or running statements.*`)
	}
	repeat()
	stopBack(t, s)
	repeat()

	if res := s.front.MustCurfew(t, "cluster", "remove", s.back.Name); strings.Contains(res.Stderr, "may still be serving") {
		t.Errorf("the note alone keeps the stopped node from counting as stopped: %+v", res)
	}
}
