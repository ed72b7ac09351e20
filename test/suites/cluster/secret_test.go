// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

// secretRig has three nodes with one secret.
type secretRig struct {
	*rig
	file string
}

// newSecretRig returns stopped nodes. They have been a cluster with tokens.
func newSecretRig(t *testing.T, service string) secretRig {
	t.Helper()
	r := secretRig{newRig(t, harness.ClusterConfig{Nodes: 3, Service: service}), filepath.Join(t.TempDir(), "secret")}
	r.newSecret(t)
	keys := fmt.Sprintf("cluster: {secret_file: %s, size: 3, seeds: ['%s:7946', '%s:7946', '%s:7946'], ",
		r.file, r.nodes[0].Addr, r.nodes[1].Addr, r.nodes[2].Addr)
	for _, n := range r.nodes {
		n.Stop(t)
		text := kit.Must(os.ReadFile(n.ConfigPath()))(t)
		putFile(t, n.ConfigPath(), strings.Replace(string(text), "cluster: {", keys, 1))
	}
	return r
}

func putFile(t *testing.T, path, text string) {
	t.Helper()
	kit.WriteFile(t, path, text)
}

func (r secretRig) newSecret(t *testing.T) { putFile(t, r.file, rand.Text()+rand.Text()) }

// form starts nodes, waits until all see exactly three authorities that serve, and returns the cluster's ID.
func (r secretRig) form(t *testing.T, start ...*node) (id string) {
	t.Helper()
	for _, n := range start {
		n.Launch(t)
	}
	for _, n := range r.nodes {
		harness.Eventually(t, n.Name+" to see three authorities", func() error {
			info, err := n.Control.Nodes(t.Context())
			id = info.ID
			serving := 0
			for _, m := range info.Nodes {
				if m.Ready && m.Role == api.RoleAuthority {
					serving++
				} else if m.State != api.NodeRemoved {
					return fmt.Errorf("%+v", m)
				}
			}
			if serving != len(r.nodes) {
				return fmt.Errorf("%+v, %v", info, err)
			}
			return nil
		})
	}
	return id
}

func (n *node) emptyVolume(t *testing.T) {
	t.Helper()
	for _, path := range []string{n.State(), n.State() + ".mark"} {
		kit.Check(t, os.RemoveAll(path))
	}
}

// moveVolume makes the node's files look like those of another host.
func (n *node) moveVolume(t *testing.T) {
	putFile(t, filepath.Join(n.State(), "cluster", "home.json"), `{"inode": 1, "address": "elsewhere:7946"}`)
}

// waitsAfter checks that the node takes no orders, although it has compared its sessions with some others.
func (n *node) waitsAfter(t *testing.T, others int) {
	t.Helper()
	harness.Eventually(t, "the comparisons", func() error {
		info, err := n.Control.Nodes(t.Context())
		compared := 0
		for _, m := range info.Nodes {
			if !m.Self && !m.Compared.IsZero() {
				compared++
			}
		}
		if compared != others {
			return fmt.Errorf("%+v", info)
		}
		return err
	})
	for _, command := range []string{"cluster init", "cluster reset --yes", "cluster token", "lock --subject x --reason x",
		"kill --subject x", "sessions create --subject x --out -"} {
		if res := n.Curfew(t, strings.Fields(command)...); res.Code == 0 || !strings.Contains(res.Stderr, "cluster.size") {
			t.Errorf("curfew %s: %+v", command, res)
		}
	}
}

// New nodes begin no cluster while a node is missing that may serve, or have orders.
func TestSecretFormsOnlyOneCluster(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	t.Run("available", func(t *testing.T) { testOnlyOneCluster(t, ", partition: available") })
	t.Run("by default", func(t *testing.T) { testOnlyOneCluster(t, "") })
}

func testOnlyOneCluster(t *testing.T, partition string) {
	t.Parallel()
	r := newSecretRig(t, partition)
	for _, n := range r.nodes {
		n.emptyVolume(t)
	}
	id := r.form(t, r.nodes...)
	r.nodes[0].LockInAdvance(t, "--subject", "mallory", "--reason", "has left", patiently)
	kit.Eventually(t, "the third node has the lease that it needs", func() bool {
		info, _ := r.nodes[0].Control.Nodes(t.Context())
		return partition != "" || slices.ContainsFunc(info.Nodes, func(m api.NodeInfo) bool {
			return m.Name == r.nodes[2].Name && m.Leased
		})
	})
	r.nodes[2].Kill(t) // so an order can pass it over only if it has a lease
	for _, n := range r.nodes[:2] {
		n.Stop(t)
		n.emptyVolume(t)
	}
	for i, n := range r.nodes[:2] {
		n.Launch(t)
		n.waitsAfter(t, i)
	}
	r.nodes[2].Launch(t)
	if partition == "" {
		r.nodes[2].removeLostMembers(t, func() bool {
			return strings.Contains(r.nodes[2].Curfew(t, "status").Stdout, " is ready: ")
		})
	}
	if now := r.form(t); now != id {
		t.Errorf("the cluster is %s, and was %s", now, id)
	}
	if res := r.nodes[0].MustCurfew(t, "locks"); !strings.Contains(res.Stdout, "mallory") {
		t.Errorf("the lock is lost: %+v", res)
	}
}

// The only node with its volume was passed over by a kill. Its session must not come back by itself.
func TestSecretLeavesLostWitnessesToTheOperator(t *testing.T) {
	t.Parallel()
	r := newSecretRig(t, "")
	r.form(t, r.nodes...)
	lost, passed := r.nodes[:2], r.nodes[2]
	passed.CreateSession(t, "bob", time.Hour)
	passed.Stop(t)
	lost[0].MustCurfew(t, "kill", "--subject", "bob", patiently)
	for _, n := range lost {
		n.Kill(t)
		n.emptyVolume(t)
	}
	for _, n := range r.nodes {
		n.Launch(t)
	}
	passed.removeLostMembers(t, func() bool {
		info, _ := passed.Control.Nodes(t.Context())
		return info.Ready
	})
	r.form(t)
}

// removeLostMembers checks that the node waits for two lost members, and removes them.
func (n *node) removeLostMembers(t *testing.T, serves func() bool) {
	t.Helper()
	var dead []string
	harness.Eventually(t, "two members that have been dead for a while, beside their successors", func() error {
		info, err := n.Control.Nodes(t.Context())
		if serves() {
			t.Fatalf("the node serves, although it may lack a kill: %+v", info)
		}
		dead = nil
		for _, m := range info.Nodes {
			if m.State == api.NodeDead {
				dead = append(dead, m.ID)
			} else if !m.Self && (m.Compared.IsZero() || time.Since(m.Since) < 5*time.Second) {
				return fmt.Errorf("%+v", m)
			}
		}
		if len(info.Nodes) != 5 || len(dead) != 2 {
			return fmt.Errorf("%+v, %v", info, err)
		}
		return nil
	})
	if res := n.Curfew(t, "cluster", "remove", dead[0]); res.Code != 3 {
		t.Errorf("the other lost member cannot have confirmed: %+v", res)
	}
	n.MustCurfew(t, "cluster", "remove", dead[1])
}

func TestSecretReplacesEachNode(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	r := newSecretRig(t, "")
	r.form(t, r.nodes...)
	lost, moved, removed := r.nodes[0], r.nodes[1], r.nodes[2]
	_, alice := removed.CreateSession(t, "alice", time.Hour)
	_, bob := lost.CreateSession(t, "bob", time.Hour)

	moved.Stop(t)
	moved.moveVolume(t)
	lost.MustCurfew(t, "kill", "--subject", "bob", patiently)
	r.form(t, moved)
	r.refused(t, bob)

	lost.Kill(t)
	lost.emptyVolume(t)
	r.form(t, lost)

	lost.MustCurfew(t, "cluster", "remove", removed.Name, patiently)
	harness.Eventually(t, "the node to learn of its removal", func() error {
		if info, err := removed.Control.Nodes(t.Context()); info.Removed == "" {
			return fmt.Errorf("%+v, %v", info, err)
		}
		return nil
	})
	removed.Stop(t)
	r.form(t, removed)
	removed.Stop(t)
	lost.MustCurfew(t, "cluster", "remove", removed.Name) // now while it is off
	r.form(t, removed)

	streams := r.openAll(t, alice, 10*time.Millisecond) // with the root from the beginning
	lost.kills(t, "alice", r.nodes...)
	for _, s := range streams {
		s.mustEnd(t)
	}
}

func TestNewSecretServesWhenAllHaveIt(t *testing.T) {
	t.Parallel()
	r := newSecretRig(t, "")
	old := r.form(t, r.nodes...)
	r.nodes[0].LockInAdvance(t, "--subject", "mallory", "--reason", "has left", patiently)
	r.newSecret(t)
	for i, n := range r.nodes[:2] {
		n.Stop(t)
		n.Launch(t)
		n.waitsAfter(t, i)
	}
	r.nodes[0].warnsOfRemoved(t, true) // the third node serves with the old secret

	r.nodes[2].Stop(t)
	if r.form(t, r.nodes[2]) == old {
		t.Error("the root has stayed")
	}
	r.nodes[0].warnsOfRemoved(t, false)
	if res := r.nodes[0].MustCurfew(t, "locks"); !strings.Contains(res.Stdout, "mallory") {
		t.Errorf("the lock is lost: %+v", res)
	}
}

// The note "joined" lets a node grant leases before it has caught up. A reused host needs it as much as a new one.
func TestRestoreDropsTheNoteOfAJoinOnlyForAnOldKey(t *testing.T) {
	t.Parallel()
	n := newSecretRig(t, "").nodes[0]

	for _, want := range []string{"joined\n", ""} {
		putFile(t, filepath.Join(n.State(), "restored"), "")
		n.Launch(t)
		n.waitsAfter(t, 0)
		n.Stop(t)

		if got, err := os.ReadFile(filepath.Join(n.State(), "cluster", "behind")); err != nil || string(got) != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}
