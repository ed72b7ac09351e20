// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
)

func stateAt(k api.KillResult, n *node) string {
	if i := slices.IndexFunc(k.Nodes, func(x api.KilledNode) bool { return x.Name == n.Name }); i >= 0 {
		return k.Nodes[i].State
	}
	return ""
}

func TestKillsWhenTheReserveOfAFullDiskIsUsedUp(t *testing.T) {
	kit.Long(t)
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	good, full := r.nodes[0], r.nodes[1]
	fill := full.UseSmallDisk(t)
	r.waitJoined(t)
	fill()
	_, creds := good.CreateSession(t, "alice", time.Hour)
	held := good.mustOpen(t, creds, 10*time.Millisecond)
	reason, accepted := strings.Repeat("x", 200), 0
	for ; accepted < 10_000; accepted++ {
		req := api.KillRequest{Subject: fmt.Sprint("user", accepted), Reason: reason, NoWait: true}
		if res, err := api.KillOutcome(full.Control.Kill(t.Context(), req)); err != nil || res.Unstored != "" {
			break
		}
	}
	if accepted < 1000 {
		t.Fatalf("a full disk took only %d kills", accepted)
	}
	reason += reason[:50] // so that it does not fit into the rest

	k, res := full.KillJSON(t, "--subject", "alice", "--lock", "--reason", reason)
	if res.Code != 3 || k.Unstored == "" || stateAt(k, full) != api.KillUnstored ||
		stateAt(k, good) != api.KillAcknowledged || !strings.Contains(res.Stderr, "stored on "+good.Name) {
		t.Errorf("a lock at the full node: %+v", res)
	}
	held.mustEnd(t)

	k, res = good.KillJSON(t, "--subject", "bob", "--reason", reason, "--wait", "2s")
	if res.Code != 3 || stateAt(k, full) != api.KillUnstored || !strings.Contains(res.Stderr, "no space left") {
		t.Errorf("a kill at the other node: %+v", res)
	}
}
