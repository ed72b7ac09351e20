// SPDX-License-Identifier: Apache-2.0

package keyhome

import "testing"

func TestCopiesAreToldFromMoves(t *testing.T) {
	was := Home{Hardware: "vm1", System: "a", Inode: 1, Address: "gw.test:7946"}
	for name, tt := range map[string]struct {
		change func(*Home)
		isCopy bool
	}{
		"rebooted or renamed":                {func(*Home) {}, false},
		"another address":                    {func(h *Home) { h.Address = "10.0.0.2:7946" }, false},
		"restored from a backup":             {func(h *Home) { h.Inode = 2 }, false},
		"restored, with other capitals":      {func(h *Home) { h.Inode, h.Address = 2, "GW.test:7946" }, false},
		"a new system ID at each boot":       {func(h *Home) { h.System = "b" }, false},
		"moved into a container":             {func(h *Home) { h.Host = Host{} }, false},
		"a disk image, unchanged":            {func(h *Home) { h.Hardware = "vm2" }, true},
		"a disk image without hardware ID":   {func(h *Home) { h.Host = Host{System: "b"} }, true},
		"copied files with another address":  {func(h *Home) { h.Inode, h.Address = 2, "10.0.0.2:7946" }, true},
		"copied files, and no IDs of a host": {func(h *Home) { *h = Home{Inode: 2, Address: "10.0.0.2:7946"} }, true},
	} {
		now := was
		tt.change(&now)
		if why := was.WhyCopy(now); (why != "") != tt.isCopy {
			t.Errorf("%s: %q", name, why)
		}
	}
}
