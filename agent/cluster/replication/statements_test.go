// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestStatementsOfAnOlderNodeAreUnchecked(t *testing.T) {
	n := &killNode{parts: map[uint64]bool{}, StatementsChecked: true}
	kill := &killTask{nodes: map[string]*killNode{"a": n}}
	for _, part := range []uint64{1, 2, 2} {
		kill.reported("a", &wire.Report{Part: part, StatementsCancelled: 2, StatementsMayRun: 1, StatementsChecked: true})
	}
	if n.Statements != (session.Statements{Cancelled: 4, MayRun: 2}) || !n.StatementsChecked {
		t.Errorf("after two parts: %+v", n.NodeKill)
	}
	if kill.reported("a", &wire.Report{Part: 3, Destroyed: 1}); n.StatementsChecked {
		t.Error("a report without counts is taken for a proof")
	}
}
