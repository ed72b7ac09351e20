// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

// A stolen node can call any other one a duplicate. Its removal undoes that.
func TestRemovalUndoesAnAccusation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3)
		victim, stolen := r.nodes[1], r.nodes[2]
		r.wait("all nodes to be ready",
			func() bool { return victim.Ready() == nil && r.nodes[0].engine.Majority().Reachable == 3 })
		meshObserver{victim}.Duplicate(string(stolen.self()))
		if victim.Ready() == nil || victim.Admit("db") == nil {
			t.Error("a duplicate serves")
		}
		if _, err := r.nodes[0].remove(t.Context(), stolen.cfg.Name, 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if err := victim.Admit("db"); err != nil {
			t.Error(err)
		}

		if _, err := victim.reset(t.Context()); err != nil { // which drops all removals
			t.Fatal(err)
		}
		if err := victim.duplicate(); err != nil {
			t.Error(err)
		}
	})
}
