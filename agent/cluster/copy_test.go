// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCopiesAreToldFromMoves(t *testing.T) {
	was := home{Host: Host{Hardware: "vm1", System: "a"}, Inode: 1, Address: "10.0.0.1:7946"}
	for name, tt := range map[string]struct {
		change func(*home)
		isCopy bool
	}{
		"rebooted or renamed":                {func(*home) {}, false},
		"another address":                    {func(h *home) { h.Address = "10.0.0.2:7946" }, false},
		"restored from a backup":             {func(h *home) { h.Inode = 2 }, false},
		"a new system ID at each boot":       {func(h *home) { h.System = "b" }, false},
		"moved into a container":             {func(h *home) { h.Host = Host{} }, false},
		"a disk image, unchanged":            {func(h *home) { h.Hardware = "vm2" }, true},
		"a disk image without hardware ID":   {func(h *home) { h.Host = Host{System: "b"} }, true},
		"copied files with another address":  {func(h *home) { h.Inode, h.Address = 2, "10.0.0.2:7946" }, true},
		"copied files, and no IDs of a host": {func(h *home) { *h = home{Inode: 2, Address: "10.0.0.2:7946"} }, true},
	} {
		now := was
		tt.change(&now)
		if why := was.whyCopy(now); (why != "") != tt.isCopy {
			t.Errorf("%s: %q", name, why)
		}
	}
}

// A stolen node can call any other one a duplicate. Its removal undoes that.
func TestRemovalUndoesAnAccusation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3)
		victim, stolen := r.nodes[1], r.nodes[2]
		r.wait("all nodes to be ready",
			func() bool { return victim.Ready() == nil && r.nodes[0].engine.Majority().Reachable == 3 })
		victim.noteDuplicate(stolen.self())
		if victim.Ready() == nil || victim.Admit("db") == nil {
			t.Error("a duplicate serves")
		}
		if _, err := r.nodes[0].remove(t.Context(), stolen.cfg.Name); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if err := victim.Admit("db"); err != nil {
			t.Error(err)
		}
	})
}
