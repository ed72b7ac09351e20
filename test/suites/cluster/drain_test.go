// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

// A kill cuts the last connection of a stopping node. A silent node keeps the kill under way long after that, so an
// agent that does not wait for it always stops first.
func TestStopWaitsForAKillThatWaitsForANode(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2, Extra: "limits: {drain_timeout: 10m}\n"})
	stopping := r.nodes[0]
	silent := r.nodes[1]

	_, credentials := stopping.CreateSession(t, "alice", time.Hour)
	stopping.mustOpen(t, credentials, 0)
	harness.Signal(t, stopping.EnforcerPID(), syscall.SIGTERM)
	stopping.WaitLog(t, "draining")

	kit.Check(t, netfault.Cut(r.Net, 1))

	// The stopping node takes up to 9 s to leave the cluster while a member is silent. The kill must last longer.
	kill, res := stopping.KillJSON(t, "--subject", "alice", "--wait", "12s")
	if res.Code != 3 || len(kill.Sessions) != 1 || !strings.Contains(res.Stderr, silent.Name) {
		t.Errorf("status %d, want 3, one session and the name of the silent node:\n%s%s",
			res.Code, res.Stdout, res.Stderr)
	}

	stopping.WaitExit(t)
	kit.Check(t, netfault.Mend(r.Net, 1))
	stopping.Run(t)

	query := api.AuditQuery{Action: api.AuditKill, Node: stopping.Name, Limit: 10}
	found, err := stopping.Control.Audit(t.Context(), query)
	if err != nil || len(found.Records) != 1 {
		t.Errorf("the trail has %d kills, want 1: %v", len(found.Records), err)
	}
}
