// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// A node that cannot join with its token logs a hint and exits.
func TestBadTokens(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	other := newRig(t, harness.ClusterConfig{Nodes: 1})
	used := r.Token(t)
	r.enrol(t, used, "first")
	stranger := r.nodes[1]
	stranger.Stop(t)
	for name, token := range map[string]string{
		"of another cluster": other.Token(t), "damaged": used[:len(used)-9] + "AAAA", "nonsense": "curfew-join-1.xyz", "used up": used,
	} {
		kit.Check(t, os.RemoveAll(stranger.State()))
		stranger.Args = []string{"--join", token}
		stranger.Launch(t)
		stranger.WaitExit(t)
		if !strings.Contains(stranger.Log(), "curfew cluster token") {
			t.Errorf("%s: no hint:\n%s", name, stranger.Log())
		}
	}
	stranger.Args = []string{"--join", r.Token(t)}
	stranger.Run(t)
}

// Only authorities admit nodes. curfew cluster promote makes another node an authority.
func TestAuthorities(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	second, third := r.nodes[1], r.nodes[2]
	for _, args := range [][]string{{"token"}, {"remove", third.Name}, {"promote", third.Name}} {
		res := second.Curfew(t, append([]string{"cluster"}, args...)...)
		if res.Code != 1 || !strings.Contains(res.Stderr, "run this on an authority node: "+r.nodes[0].Name) {
			t.Errorf("curfew cluster %v on a member: %+v", args, res)
		}
	}
	if res := third.MustCurfew(t, "nodes"); !strings.Contains(res.Stdout, "only one authority") {
		t.Errorf("no warning:\n%s", res.Stdout)
	}
	r.nodes[0].MustCurfew(t, "cluster", "promote", second.Name)
	harness.Eventually(t, "the warning to go", func() error {
		if res := third.Curfew(t, "nodes"); strings.Contains(res.Stdout, "warning") {
			return fmt.Errorf("%s", res.Stdout)
		}
		return nil
	})
	r.nodes[0].Stop(t)
	third.Stop(t)
	kit.Check(t, os.RemoveAll(third.State()))
	third.Args = []string{"--join", strings.TrimSpace(second.MustCurfew(t, "cluster", "token").Stdout)}
	third.Run(t)
	res := second.Curfew(t, "audit", "--action", "cluster", "-o", "json")
	if res.Code != 1 || !strings.Contains(res.Stderr, r.nodes[0].Name) {
		t.Errorf("the search does not name the stopped node: %+v", res)
	}
	for _, change := range []string{`"message": "join token created`, "node " + third.Name + " joined"} {
		if !strings.Contains(res.Stdout, change) {
			t.Errorf("the audit trail does not have %s:\n%s", change, res.Stdout)
		}
	}
}

// curfew nodes distinguishes nodes that are ready, failed, left and removed.
func TestNodesAreDescribed(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 4})
	first := r.nodes[0]
	first.MustCurfew(t, "cluster", "remove", r.nodes[1].Name, patiently)
	r.nodes[2].Stop(t)
	r.nodes[3].Kill(t)
	expires := time.Now().Add(90 * 24 * time.Hour).Format(time.DateOnly)
	want := []string{
		first.Name + ` \(this one\) +\S+:7946 +ready +authority +0 +0 +` + expires + ` +\S+`,
		r.nodes[1].Name + ` +- +removed \d+s`,
		r.nodes[2].Name + ` +\S+:7946 +left \d+s +member`,
		r.nodes[3].Name + ` +\S+:7946 +(suspect|dead) \d+s +member`,
	}
	harness.Eventually(t, "all nodes to be described", func() error {
		res := first.Curfew(t, "nodes")
		for _, line := range want {
			if !regexp.MustCompile(line).MatchString(res.Stdout) {
				return fmt.Errorf("no line like %s in\n%s", line, res.Stdout)
			}
		}
		if res.Code != 1 || !strings.Contains(res.Stderr, "no response from "+r.nodes[3].Name) {
			return fmt.Errorf("status %d: %s", res.Code, res.Stderr)
		}
		return nil
	})
}

// After a reset the other nodes join again. Sessions and connections stay.
func TestReset(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	_, creds := r.nodes[0].CreateSession(t, "alice", time.Hour)
	stream := r.nodes[0].mustOpen(t, creds, 10*time.Millisecond)
	old := r.Token(t)
	r.nodes[0].MustCurfew(t, "cluster", "reset", "--yes")
	r.waitJoined(t, r.nodes[0])
	stolen := r.nodes[2]
	stolen.Stop(t)
	kit.Check(t, os.RemoveAll(stolen.State()))
	stolen.Args = []string{"--join", old}
	stolen.Launch(t)
	stolen.WaitExit(t)
	for _, n := range r.nodes[1:] {
		r.joinAgain(t, n)
	}
	r.waitJoined(t)
	if !stream.live(t) {
		t.Error("the reset has ended a connection")
	}
	_, fresh := r.nodes[0].CreateSession(t, "bob", time.Hour) // contains the new root
	for _, s := range r.openAll(t, fresh, 0) {
		_ = s.conn.Close()
	}
	if s := r.nodes[1].sees(t, r.nodes[0].Name); s.Role != api.RoleAuthority {
		t.Errorf("%+v", s)
	}
	r.nodes[0].confirmStopped(t, "bob", stolen) // its former self
	r.nodes[0].kills(t, "alice", r.nodes...)
}
