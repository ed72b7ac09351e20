// SPDX-License-Identifier: Apache-2.0

package main

// duringFaults has the promises about links that come and go, and about full disks.
var duringFaults = []mutant{
	{"a member stays suspect when its link is back", "gossip/mesh/peer.go",
		"\t\tp.mesh.noteLinkChange()\n", "", []string{"./gossip", "-run", "ChangesOfLinks"}},
	{"a full disk loses cutoffs", "agent/store/cutoffjournal.go",
		"j.writeLocked(entry, j.used)", "j.writeLocked(nil, j.used)", []string{"./agent/store", "-run", "CutoffsOnAFull"}},
	{"a node with a full disk counts as silent", "agent/cluster/unstored.go",
		"err == nil && len(reply) > 0", "err == nil && len(reply) < 0", []string{"./test/cluster", "-run", "FullDisk"}},
}
