// SPDX-License-Identifier: Apache-2.0

//go:build linux

package cluster

import (
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/test/internal/harness"
)

// A node with more matching records than fit into one message sends the newest ones, and says that there are more.
func TestAuditOfABusyNode(t *testing.T) {
	t.Parallel()
	r := newRig(t, harness.ClusterConfig{Nodes: 2})
	const kills = 200
	for range kills {
		reason := strings.Repeat("<", 1000) // six bytes each in JSON
		if _, err := r.nodes[1].Control.Kill(t.Context(), api.KillRequest{Group: "nobody", Reason: reason}); err != nil {
			t.Fatal(err)
		}
	}
	found, err := r.nodes[0].Control.Audit(t.Context(), api.AuditQuery{Action: api.AuditKill, Limit: 1000})
	if err != nil || len(found.Silent) > 0 || len(found.Records) < kills/2 || !found.More {
		t.Errorf("%d records, more %t, no answer from %v, %v", len(found.Records), found.More, found.Silent, err)
	}
}
