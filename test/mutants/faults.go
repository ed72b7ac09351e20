// SPDX-License-Identifier: Apache-2.0

package main

// duringFaults has the promises about links that come and go, and about full disks.
var duringFaults = []mutant{
	{"a member stays suspect when its link is back", "gossip/mesh/peer.go",
		"\t\tp.mesh.noteLinkChange()\n", "", []string{"./gossip", "-run", "ChangesOfLinks"}},
	{"a full disk loses cutoffs", "agent/store/cutoffjournal.go",
		"j.writeLocked(entry, j.used)", "j.writeLocked(nil, j.used)", []string{"./agent/store", "-run", "CutoffsOnAFull"}},
	{"a node with a full disk counts as silent", "agent/cluster/internal/confirm/unstored.go",
		"len(r.Answer) > 0", "len(r.Answer) < 0", []string{"./test/cluster", "-run", "FullDisk"}},
}
