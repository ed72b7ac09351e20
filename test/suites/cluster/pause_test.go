// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func TestSurvivorOutlivesItsProxyProcess(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	survivor := r.nodes[0]
	_, creds := survivor.CreateSession(t, "alice", time.Hour)
	before := survivor.mustOpen(t, creds, 0)
	r.nodes[1].Kill(t)

	harness.Signal(t, survivor.ProxyPID(t), syscall.SIGKILL)
	before.mustEnd(t)
	harness.Eventually(t, "the survivor serves", func() error {
		_, err := survivor.open(t, creds, 0)
		return err
	})
}

// To a node without peers, a pause of its host is a step of the wall clock.
func TestClockStepOutlivesRestartsAndUpgrades(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	offset := filepath.Join(t.TempDir(), "offset")
	setClock := func(d time.Duration) {
		kit.WriteFile(t, offset, d.String())
	}
	setClock(0)
	r := newRig(t, harness.ClusterConfig{Nodes: 1, Wrapper: func(int) []string {
		return []string{"/bin/sh", "-c", `CURFEW_TEST_WALL_OFFSET=$(cat "$0") exec "$@"`, offset}
	}})
	n := r.nodes[0]
	_, old := n.CreateSession(t, "alice", 10*time.Minute)

	n.Stop(t)
	setClock(11 * time.Minute)
	n.Run(t)
	r.refused(t, old)
	_, fresh := n.CreateSession(t, "alice", 10*time.Minute)

	n.Upgrade(t)
	r.refused(t, old)
	_ = n.mustOpen(t, fresh, 0).conn.Close()
	if status := n.Curfew(t, "status").Stdout; !strings.Contains(status, "clock-step") {
		t.Errorf("no problem is shown:\n%s", status)
	}

	n.Stop(t)
	setClock(0)
	n.Run(t)
	n.mustOpen(t, old, 0)
}
