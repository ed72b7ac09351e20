// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// stop stops a node in order, and waits until the others have seen that.
func (n *node) stop(t *testing.T, others ...*node) {
	t.Helper()
	n.Stop(t)
	for _, other := range others {
		harness.Eventually(t, n.Name+" to have left", func() error {
			if s := other.sees(t, n.Name).State; s != api.NodeLeft {
				return fmt.Errorf("it is %s", s)
			}
			return nil
		})
	}
}

// killNames checks that a kill exits with 3, and names a stopped node.
func (n *node) killNames(t *testing.T, stopped *node, args ...string) harness.Result {
	t.Helper()
	k, res := n.KillJSON(t, args...)
	named := slices.ContainsFunc(k.Nodes, func(x api.KilledNode) bool { return x.Name == stopped.Name && x.Stopped })
	if res.Code != 3 || !named || !strings.Contains(res.Stderr, stopped.Name+" (stopped)") {
		t.Errorf("kill %v: status %d, want 3 and the name of the stopped node:\n%s%+v", args, res.Code, res.Stderr, k.Nodes)
	}
	return res
}

// One of two nodes is stopped. It has not stored a kill, and has promised nothing. So no kill exits with 0 or
// 1 until that node is back: not after a restart of the killing node, and not at a node that has never seen it.
func TestKillNamesStoppedNodes(t *testing.T) {
	kit.Core(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	first, newcomer, stopped := r.nodes[0], r.nodes[1], r.nodes[2]
	var all []harness.Credentials
	for _, user := range []string{"alice", "bob", "carol", "dave"} {
		_, creds := first.CreateSession(t, user, time.Hour)
		_ = stopped.mustOpen(t, creds, 0).conn.Close()
		all = append(all, creds)
	}
	first.MustCurfew(t, "cluster", "remove", newcomer.Name, patiently)
	newcomer.saysRemoved(t)
	newcomer.Stop(t)
	stopped.stop(t, first)

	first.killNames(t, stopped, "--subject", "alice")
	hasty := first.Curfew(t, "kill", "--subject", "bob", "--no-wait")
	if hasty.Code != 3 || !strings.Contains(hasty.Stderr, stopped.Name+" (stopped)") {
		t.Errorf("--no-wait claims success: %+v", hasty)
	}
	first.killNames(t, stopped, "--subject", "mallory", "--lock")
	first.killNames(t, stopped, "--subject", "nobody")
	if res := first.Curfew(t, "kill", "aaaaaaaa"); res.Code != 3 || !strings.Contains(res.Stderr, stopped.Name) {
		t.Errorf("kill of an unknown ID: %+v", res)
	}
	first.killNames(t, stopped, "--group", "ops", "--dry-run")
	if res := first.Curfew(t, "nodes"); res.Code != 0 ||
		!strings.Contains(res.Stdout, stopped.Name+" is stopped, so kills will exit with code 3") {
		t.Errorf("curfew nodes: %+v", res)
	}
	first.Stop(t)
	first.Run(t) // it does not wait for the stopped node
	first.killNames(t, stopped, "--subject", "carol")
	r.joinAgain(t, newcomer)
	r.waitJoined(t, first, newcomer)
	res := newcomer.killNames(t, stopped, "--subject", "dave")

	if !strings.Contains(res.Stderr, "start it while this node is running, then retry the kill") {
		t.Fatalf("another hint: %s", res.Stderr)
	}
	stopped.Run(t)
	r.waitJoined(t)
	harness.Eventually(t, "the repeated kill to reach all nodes", func() error {
		if res := newcomer.Curfew(t, "kill", "--subject", "dave"); res.Code > 1 {
			return fmt.Errorf("%+v", res)
		}
		return nil
	})
	for _, creds := range all {
		r.refused(t, creds)
	}
}

// With start_alone, a node serves at once what it has stored. But kills have not waited for a node that joins, so that
// one must first compare its sessions.
func TestStartAloneDoesNotCountForANewMember(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Cluster: ", start_alone: true"})
	first, second := r.nodes[0], r.nodes[1]
	_, creds := first.CreateSession(t, "alice", time.Hour)
	_ = second.mustOpen(t, creds, 0).conn.Close()
	first.MustCurfew(t, "cluster", "remove", second.Name, patiently)
	second.saysRemoved(t)
	second.Stop(t)
	first.MustCurfew(t, "kill", "--subject", "alice", patiently)

	// The node joins, but cannot open its port, so it compares nothing.
	release := second.occupyClusterPort(t)
	second.Args = []string{"--join", r.Token(t)}
	second.Launch(t)
	second.WaitExit(t)
	release()
	first.Stop(t)
	second.Launch(t)
	second.waitNotReady(t)
	if _, err := second.open(t, creds, 0); !probe.IsEnd(t, err) {
		t.Error("a killed session is back")
	}
	first.Run(t)
	r.waitJoined(t)
	r.refused(t, creds)
}

// Orders pass over one stopped node of three, and name it. If start_alone forces it to serve, it drops its sessions.
func TestOrdersPassOverAStoppedNode(t *testing.T) {
	t.Parallel()
	o := newOffice(t, harness.ClusterConfig{Nodes: 3, Cluster: ", start_alone: false"})
	first, second, off := o.nodes[0], o.nodes[1], o.nodes[2]
	_, creds := off.CreateSession(t, "alice", time.Hour)
	first.CreateSession(t, "eve", time.Hour)
	off.stop(t, first, second)
	for _, args := range [][]string{
		{"kill", "--subject", "alice"}, {"lock", "--subject", "eve", "--reason", "test"},
		{"unlock", "--subject", "eve", "--reason", "test"},
		{"audit", "--action", "kill"}, {"audit", "--action", "lock"},
	} {
		res := first.Curfew(t, args...)
		if res.Code != 0 && args[0] != "audit" || !strings.Contains(res.Stdout, "skipped") ||
			!strings.Contains(res.Stdout, off.Name) {
			t.Errorf("curfew %v: %+v", args, res)
		}
	}
	if res := first.Curfew(t, "kill", "--group", "nobody"); res.Code != 1 {
		t.Errorf("a kill that matches nothing: %+v", res)
	}
	if res := first.Curfew(t, "nodes"); strings.Contains(res.Stdout, "exit with code 3") {
		t.Errorf("curfew nodes: %+v", res)
	}
	o.checkOtherEnds(t, "-passed", 0, true)

	first.Stop(t)
	second.Stop(t)
	off.Edit(t, "alone: false", "alone: true")
	off.Run(t)
	if _, err := off.open(t, creds, 0); !probe.IsEnd(t, err) || !strings.Contains(off.Log(), "may be missing locks") {
		t.Errorf("want a refusal of the killed session, and a warning: %v\n%s", err, off.Log())
	}
}

func TestKillPassesOverASilentStrictNode(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3, Cluster: ", strict_after: 6s"})
	first, silent := r.nodes[0], r.nodes[2]
	othersSee := func(what string, ok func(api.NodeInfo) bool) {
		for _, witness := range r.nodes[:2] {
			kit.Eventually(t, what, func() bool {
				info, _ := witness.Control.Nodes(t.Context())
				return slices.ContainsFunc(info.Nodes, func(n api.NodeInfo) bool { return n.Name == silent.Name && ok(n) })
			})
		}
	}
	_, creds := first.CreateSession(t, "alice", time.Hour)
	othersSee("the lease", func(n api.NodeInfo) bool { return n.Leased })
	held, upgraded := silent.mustOpen(t, creds, 0), first.mustOpen(t, creds, 0)
	first.Upgrade(t)
	kit.Eventually(t, "the new process to see the node", func() bool { // it then forgets an earlier lease
		_, log, _ := strings.Cut(first.Log(), "sessions taken over")
		return regexp.MustCompile("name=" + silent.Name + " .* state=alive").MatchString(log)
	})
	othersSee("the lease", func(n api.NodeInfo) bool { return n.Leased })

	kit.Check(t, netfault.Cut(r.Net, 2))
	held.mustEnd(t)
	othersSee("the end of its time", func(n api.NodeInfo) bool { return n.Passed })
	if !upgraded.live(t) {
		t.Error("an upgrade has cost a node its lease")
	}
	kill, res := first.KillJSON(t, "--subject", "alice", "--wait", harness.Timeout.String())
	if res.Code != 0 || !slices.Equal(kill.Totals().Passed, []string{silent.Name}) {
		t.Errorf("kill: %+v", res)
	}
	kit.Check(t, netfault.Mend(r.Net, 2))
	r.refused(t, creds)
	silent.WaitReady(t)
	r.refused(t, creds)
}
