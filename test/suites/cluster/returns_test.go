// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/backdate"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

const secondCluster = "second cluster"

// awaitStatus waits for a pattern in the node's status, and returns its last group.
func (n *node) awaitStatus(t *testing.T, pattern string) string {
	t.Helper()
	var match []string
	harness.Eventually(t, pattern, func() error {
		r := n.Curfew(t, "status")
		match = regexp.MustCompile(pattern).FindStringSubmatch(r.Stdout)
		if match == nil {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	return match[len(match)-1]
}

func (n *node) saysNothingOf(t *testing.T, pattern string) {
	t.Helper()
	for _, command := range []string{"status", "nodes"} {
		if r := n.Curfew(t, command); regexp.MustCompile(pattern).MatchString(r.Stdout + r.Stderr) {
			t.Errorf("%s speaks of %q: %+v", command, pattern, r)
		}
	}
}

// awaitFailedHandshakes waits until other nodes have dialled this one in vain at least twice.
func (n *node) awaitFailedHandshakes(t *testing.T) {
	t.Helper()
	twice := regexp.MustCompile(`handshake_failed".*} ([2-9]|\d\d)`)
	kit.Eventually(t, "failed handshakes", func() bool { return twice.MatchString(n.Metrics(t)) })
}

// rebuild starts a node that is off, without its state.
func (n *node) rebuild(t *testing.T) {
	t.Helper()
	files, _ := filepath.Glob(n.State() + "/*") // the pattern is good
	for _, file := range append(files, n.State()+".mark") {
		kit.Check(t, os.RemoveAll(file))
	}
	n.Launch(t)
}

func (n *node) rejoinAt(t *testing.T, authority *node) {
	t.Helper()
	n.Stop(t)
	n.Args = []string{"--join", strings.TrimSpace(authority.MustCurfew(t, "cluster", "token").Stdout)}
	n.Run(t)
}

func TestBothSidesReportASecondCluster(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	first, other := r.nodes[0], r.nodes[1]
	first.MustCurfew(t, "cluster", "promote", other.Name)
	first.LockInAdvance(t, "--subject", "alice", "--reason", "test", patiently)
	first.Kill(t)
	first.rebuild(t)
	first.Found(t) // by mistake

	first.awaitStatus(t, `problem: +cluster: unverified.*\n +hint: an outsider .* first check`)
	oldID := other.awaitStatus(t, secondCluster+`.*\n.*old ID (\w+)`)
	_, alice := first.CreateSession(t, "alice", time.Hour)
	first.CreateSession(t, "bob", time.Hour)

	// To this node the other one is a stranger, so no exit code changes.
	for _, line := range []string{"status", "nodes", "drill", "lock --subject bob --reason test"} {
		if res := first.MustCurfew(t, strings.Fields(line)...); !strings.Contains(res.Stdout+res.Stderr, secondCluster) {
			t.Errorf("%s does not warn: %+v", line, res)
		}
	}
	if res := first.Curfew(t, "doctor", "--strict"); !regexp.MustCompile(`warning +unverified`).MatchString(res.Stdout) {
		t.Errorf("doctor has no mere warning: %+v", res)
	}
	for _, n := range r.nodes {
		for _, whom := range []string{"--subject=carol", "--group=none"} {
			if res := n.Curfew(t, "kill", whom, "--wait=100ms"); !strings.Contains(res.Stderr, secondCluster) {
				t.Errorf("kill %s does not warn: %+v", whom, res)
			}
		}
	}

	first.rejoinAt(t, other)
	other.MustCurfew(t, "cluster", "remove", oldID, patiently)
	r.waitJoined(t)
	r.refused(t, alice)
	for _, n := range r.nodes {
		n.saysNothingOf(t, secondCluster)
		kit.Eventually(t, "the locks of both sides", func() bool {
			locks := n.MustCurfew(t, "locks").Stdout
			return strings.Contains(locks, "alice") && strings.Contains(locks, "bob")
		})
	}
}

func TestRebuiltNodeFoundsNoSecondCluster(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	first := r.nodes[0]
	first.LockInAdvance(t, "--subject", "alice", "--reason", "test", patiently)

	first.Kill(t)
	first.rebuild(t)
	first.awaitStatus(t, "waiting to join")
	if res := first.Curfew(t, "sessions", "create", "--subject", "alice", "--out", t.TempDir()); res.Code == 0 {
		t.Errorf("the rebuilt node admits a locked user: %+v", res)
	}
	first.awaitFailedHandshakes(t)
	for _, n := range r.nodes {
		n.saysNothingOf(t, secondCluster)
	}
}

func TestResetIsNoSecondCluster(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	r.nodes[0].MustCurfew(t, "cluster", "reset", "--yes")

	r.nodes[0].awaitFailedHandshakes(t)
	for _, n := range r.nodes {
		n.saysNothingOf(t, secondCluster)
	}
}

func TestExpiredCertificateIsOneProblem(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	authority, late := r.nodes[0], r.nodes[1]
	for _, n := range []*node{late, authority} {
		n.Stop(t)
		backdate.Certificates(t, n.State(), authority.State(), 100)
	}
	authority.Run(t)
	late.Launch(t)

	oldID := late.awaitStatus(t, `certificate expired.*\n.*--join TOKEN.*old ID (\w+)`)
	authority.awaitFailedHandshakes(t)
	if res := late.Curfew(t, "status"); strings.Count(res.Stdout, "problem:") != 1 {
		t.Errorf("not one problem: %+v", res)
	}
	late.saysNothingOf(t, "start_alone|cluster reset|no authority|any authority")
	authority.saysNothingOf(t, secondCluster)

	late.rejoinAt(t, authority)
	authority.MustCurfew(t, "cluster", "remove", oldID, patiently)
	r.waitJoined(t)
	late.saysNothingOf(t, "expire")
}

func TestStatusSaysWhenStrictServicesRefuse(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Service: ", partition: strict", Cluster: ", strict_after: 6s",
		Services: "  - {name: other, upstream: '127.0.0.1:1', allow: 'true'}\n"})
	here := r.nodes[0]

	r.nodes[1].Kill(t)
	here.awaitStatus(t, `problem: .*strict services are refusing connections: echo\n`)
	here.MustCurfew(t, "status") // the node is still ready

	r.nodes[1].Run(t)
	kit.Eventually(t, "the end of the problem", func() bool {
		return !strings.Contains(here.MustCurfew(t, "status").Stdout, "strict services")
	})
}
