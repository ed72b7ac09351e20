// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// cloneOnto removes the last node from the cluster, and gives it the state of another one.
func (r *rig) cloneOnto(t *testing.T, original *node) (clone *node) {
	t.Helper()
	clone = r.nodes[len(r.nodes)-1]
	if res := r.nodes[0].Curfew(t, "cluster", "remove", clone.Name); res.Code != 3 {
		t.Fatalf("the original is stopped, so it cannot have confirmed: %+v", res)
	}
	clone.Stop(t)
	shell(t, fmt.Sprintf("rm -r %[1]s && cp -a %[2]s %[1]s", clone.State(), original.State()))
	clone.Args = nil
	return clone
}

// A copy of a node does not start, also while the original is down. With a token it becomes a node of its own.
func TestCopyOfANode(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	first, original := r.nodes[0], r.nodes[1]
	_, creds := first.CreateSession(t, "alice", time.Hour)
	original.stop(t, first)
	clone := r.cloneOnto(t, original)
	for _, clone.Args = range [][]string{nil, original.Args} { // the token in the image is used up
		clone.Launch(t)
		clone.WaitExit(t)
		hinted(t, clone.Log(), "run `(curfew cluster token)` on an authority node and start this agent with --join")
	}
	clone.Args = []string{"--join", r.Token(t)}
	clone.Run(t)
	original.Run(t)
	r.waitJoined(t)
	clone.Stop(t)
	clone.Run(t) // it is no copy any more
	r.waitJoined(t)
	r.openAll(t, creds, 0)
	first.kills(t, "alice", r.nodes...)
}

// A node that has moved to another host keeps its ID if the operator follows the hint. If the original does run again,
// the other nodes refuse it, and kills reach the one that serves.
func TestTwoRunningNodesWithOneKey(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 3})
	first, original := r.nodes[0], r.nodes[1]
	_, creds := first.CreateSession(t, "alice", time.Hour)
	id := original.sees(t, original.Name).ID
	original.stop(t, first)
	moved := r.cloneOnto(t, original)
	moved.Launch(t)
	moved.WaitExit(t)
	shell(t, hinted(t, moved.Log(), `will never run on its old host again, run: (rm .*)`))
	moved.Run(t)
	r.waitJoined(t, first, moved)
	if now := first.sees(t, moved.Name).ID; now != id {
		t.Errorf("the moved node has the ID %s, and had %s", now, id)
	}

	original.Launch(t)
	harness.Eventually(t, "the later node to be refused", func() error {
		if res := original.Curfew(t, "nodes"); res.Code != 1 || !strings.Contains(res.Stderr, "one is a copy of the other") {
			return fmt.Errorf("%+v", res)
		}
		return nil
	})
	if _, err := original.open(t, creds, 0); !probe.IsEnd(t, err) {
		t.Error("the refused node serves")
	}
	_ = moved.mustOpen(t, creds, 0).conn.Close()

	dir := hinted(t, original.Curfew(t, "sessions", "create", "--subject", "x", "--out", t.TempDir()+"/x").Stderr,
		`delete (\S+), and start`)
	original.Stop(t)
	shell(t, "rm -r "+dir)
	original.Args = []string{"--join", r.Token(t)}
	original.Run(t)
	r.waitJoined(t)

	streams := r.openAll(t, creds, 0)
	first.kills(t, "alice", r.nodes...)
	for _, s := range streams {
		s.mustEnd(t)
	}
}

// backUp and restore are the commands of docs/guides/recovery.md.
func (n *node) backUp(t *testing.T) (archive string) {
	t.Helper()
	archive = filepath.Join(t.TempDir(), "curfew-state.tar")
	shell(t, fmt.Sprintf("tar -C %s -cf %s state", n.Dir, archive))
	return archive
}

func (n *node) restore(t *testing.T, archive string) {
	t.Helper()
	shell(t, fmt.Sprintf("rm -rf %[1]s/state && tar -C %[1]s -xpf %[2]s", n.Dir, archive))
}

// A restored agent forgets the sessions of its backup. It also does so on a new host, which has no mark.
func TestRestoreRevivesNoSession(t *testing.T) {
	t.Parallel()
	n := newRig(t, harness.ClusterConfig{Nodes: 1}).nodes[0]
	_, killed := n.CreateSession(t, "alice", time.Hour)
	n.Stop(t)
	archive := n.backUp(t)
	n.Run(t)
	n.MustCurfew(t, "kill", "--subject", "alice")
	n.Kill(t)
	for i, more := range []string{"true %[1]s", "rm %[1]s.mark", "rm %[1]s.mark && touch %[1]s/restored"} {
		n.restore(t, archive)
		shell(t, fmt.Sprintf(more, n.State()))
		n.Run(t)
		if _, err := n.open(t, killed, 0); !probe.IsEnd(t, err) || !strings.Contains(n.Log(), "was restored from a backup") {
			t.Errorf("with %q, the killed session is back, or the log has no warning:\n%s", more, n.Log())
		}
		restores := i + 1
		harness.Eventually(t, "a record of each restore", func() error {
			if list := n.MustCurfew(t, "audit", "--by", "restore").Stdout; strings.Count(list, "from a backup") != restores {
				return fmt.Errorf("want %d:\n%s", restores, list)
			}
			return nil
		})
		n.Stop(t)
	}
}

// A container whose only volume is the state directory loses the mark whenever it is replaced.
func TestStateOnItsOwnMountNeedsNoMark(t *testing.T) {
	t.Parallel()
	kit.Need(t, kit.Mounts)
	n := newRig(t, harness.ClusterConfig{Nodes: 1}).nodes[0]
	n.UseSmallDisk(t)
	_, alice := n.CreateSession(t, "alice", time.Hour)

	n.Stop(t)
	shell(t, "rm "+n.State()+".mark")
	n.Run(t)
	n.mustOpen(t, alice, 0)
}

// A restored node waits for the others, in spite of start_alone, and gets the good sessions and the locks from them.
func TestRestoredNodeCatchesUp(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Cluster: ", start_alone: true"})
	first, second := r.nodes[0], r.nodes[1]
	_, locked := first.CreateSession(t, "alice", time.Hour)
	_, good := first.CreateSession(t, "bob", time.Hour)
	_ = second.mustOpen(t, locked, 0).conn.Close()
	second.stop(t, first)
	archive := second.backUp(t)
	second.Run(t)
	r.waitJoined(t)
	harness.Eventually(t, "a lock on both nodes", func() error {
		if res := first.Curfew(t, "lock", "--subject", "alice", "--reason", "laptop stolen"); res.Code != 0 {
			return fmt.Errorf("%+v", res)
		}
		return nil
	})
	second.Stop(t)
	first.Stop(t)
	second.restore(t, archive)
	second.Launch(t)
	second.waitNotReady(t)
	first.Run(t)
	r.waitJoined(t)
	r.refused(t, locked)
	r.openAll(t, good, 0)
	if list := second.MustCurfew(t, "locks").Stdout; !strings.Contains(list, "alice") {
		t.Errorf("the restored node has no lock:\n%s", list)
	}
}
