// SPDX-License-Identifier: Apache-2.0

package verdict

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

func TestAStatementBelongsToItsPerson(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3, Services: shop})
	s.startDatabase(t)
	alice := s.signIn(t, "alice")
	ended := alice.beginStatement(t)
	alice.noteConnection(t, s.back)
	s.signIn(t, "bob")

	for _, c := range []struct {
		args string
		code int
	}{
		{"--connection " + alice.connection + " --reason runaway", 3},
		{"--connection " + alice.connection, 3},
		{"--subject alice", 3}, // her session has no connection any more
		{"--subject alice", 3}, // she has no session any more
		{"--subject bob", 0},
		{"--subject bob", 0},
		{"--service shop", 3},
		{"--service echo", 1},
		{"--node " + s.back.Name, 3},
		{"--node " + s.front.Name, 1},
		{`--where identity.subject=="alice"`, 3},
		{`--where identity.subject=="bob"`, 1},
		{"--group dba", 1},
		{"--all", 3},
	} {
		res := s.front.Curfew(t, strings.Fields("kill "+c.args)...)
		if res.Code != c.code || strings.Contains(res.Stdout, "alice's statement on shop") != (c.code == 3) {
			t.Errorf("kill %s: want status %d: %+v", c.args, c.code, res)
		}
	}

	dryRuns := map[string]int{"--connection " + alice.connection: 0, "--subject alice": 0, "--subject bob": 1}
	for args, code := range dryRuns {
		res := s.front.Curfew(t, strings.Fields("kill --dry-run "+args)...)
		if res.Code != code || strings.Contains(res.Stdout, "alice's statement on shop") != (code == 0) {
			t.Errorf("a dry run with %s: want status %d: %+v", args, code, res)
		}
	}

	if err := <-ended; err == nil || !strings.Contains(err.Error(), "an administrator closed this connection: runaway") {
		t.Errorf("the client got: %v", err)
	}

	// Kills pass over a stopped node, but not over its statements.
	s.back.Stop(t)
	for subject, code := range map[string]int{"alice": 3, "bob": 0} {
		res := s.front.Curfew(t, "kill", "--subject", subject)
		if res.Code != code || strings.Contains(res.Stdout, "its node is stopped") != (code == 3) {
			t.Errorf("%s, after the stop: want status %d: %+v", subject, code, res)
		}
	}
	s.removalReportsAlice(t, s.back)
}

// removalReportsAlice removes a node twice. Later kills must not succeed until an operator has confirmed its stop.
func (s *site) removalReportsAlice(t *testing.T, n *harness.Node) {
	for range 2 {
		res := s.front.Curfew(t, "cluster", "remove", n.Name)
		fails := res.Code == 3 && strings.Contains(res.Stderr, "1 statement may still be running on "+n.Name)
		advises := strings.HasSuffix(res.Stderr, "curfew cluster confirm-stopped "+n.Name+"\n")
		if !fails || !advises || !strings.Contains(res.Stdout, "alice's statement on shop") {
			t.Errorf("the removal hides the statement: %+v", res)
		}
	}

	s.front.CreateSession(t, "bob", time.Hour)
	for _, selector := range []string{"--subject=alice", "--subject=bob", "--connection=1234567890"} {
		res := s.front.Curfew(t, "kill", selector)
		if res.Code != 3 || !strings.Contains(res.Stderr, "removed from the cluster") {
			t.Errorf("a later kill with %s: want status 3 and a warning: %+v", selector, res)
		}
	}

	s.front.MustCurfew(t, "cluster", "confirm-stopped", n.Name)
	s.front.MustCurfew(t, "cluster", "remove", n.Name)
	if res := s.front.Curfew(t, "kill", "--subject=alice"); res.Code != 0 {
		t.Errorf("a kill after the confirmation: %+v", res)
	}
}

// Only the authority gets the report of a removed node.
func TestEveryMemberReportsTheStatementsOfARemovedNode(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 3, Services: shop})
	s.startDatabase(t)
	s.signIn(t, "alice").beginStatement(t)
	s.front.Curfew(t, "cluster", "remove", s.back.Name)

	for _, n := range s.Nodes {
		if n == s.back {
			continue
		}
		if k, res := n.KillJSON(t, "--subject", "alice"); res.Code != 3 || k.Statements().MayRun != 1 {
			t.Errorf("a kill at %s: %+v", n.Name, res)
		}
	}
}

func TestARemovalReportsTheStatementsThatItCuts(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 2, Services: shop})
	s.startDatabase(t)
	s.signIn(t, "alice").beginStatement(t)
	s.removalReportsAlice(t, s.back)
}

func TestAKillOfOneConnectionLeavesTheOthers(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 2})
	alice := s.signIn(t, "alice")

	for _, n := range s.Nodes {
		first := alice.connect(t, n)
		alice.noteConnection(t, n)
		second := alice.connect(t, n)
		if list := s.front.MustCurfew(t, "connections", "--all-nodes").Stdout; !strings.Contains(list, alice.connection) {
			t.Errorf("the list lacks the ID %s:\n%s", alice.connection, list)
		}

		s.front.MustCurfew(t, "kill", "--connection", alice.connection, "--dry-run")
		for _, other := range []string{"--subject=alice", "--all", "--lock", "--no-wait", "--local", "--connection=0x77359400"} {
			if res := s.front.Curfew(t, "kill", "--connection", alice.connection, other); res.Code != 2 {
				t.Errorf("with %s: %+v", other, res)
			}
		}
		kit.Check(t, probe.Echo(first))

		k, res := s.front.KillJSON(t, "--connection", alice.connection)
		if res.Code != 0 || !k.Verdict.Over || k.Totals().Destroyed != 1 || len(k.Sessions) != 0 || !probe.IsCut(t, first) {
			t.Errorf("the kill: %+v", res)
		}
		kit.Check(t, probe.Echo(second))
	}

	// After a restart, an old ID must not name a new connection.
	s.back.Stop(t)
	s.back.Args = nil
	s.back.Run(t)
	later := alice.connect(t, s.back)
	if res := s.front.Curfew(t, "kill", "--connection", alice.connection); res.Code != 1 {
		t.Errorf("an old ID: %+v", res)
	}
	kit.Check(t, probe.Echo(later))
}

func TestAFailedDiskOfTheNodeThatTakesTheOrder(t *testing.T) {
	t.Parallel()
	s := startSite(t, harness.ClusterConfig{Nodes: 2})
	users := map[string]*user{}
	for _, name := range []string{"kill", "lock", "webhook", "scim", "logout"} {
		users[name] = s.signIn(t, name)
	}
	breakDisk(t, s.front)

	for _, o := range orders {
		if u := users[o.name]; u != nil {
			want := "not stored"
			if o.name == "logout" {
				want = "wasn't stored"
			}
			if got := o.send(t, u); got.status != o.failure || !strings.Contains(got.text, want) {
				t.Errorf("%s: %+v", o.name, got)
			}
		}
	}
}
