// SPDX-License-Identifier: Apache-2.0

package main

// duringFaults has the promises about links that come and go, and about full disks.
var duringFaults = []mutant{
	{"a member stays suspect when its link is back", "gossip/mesh/peer.go",
		"\t\tp.mesh.noteLinkChange()\n", "", []string{"./gossip", "-run", "ChangesOfLinks"}},
	{"a full disk loses cutoffs", "internal/session/store/cutoffjournal.go",
		"j.writeLocked(entry, j.used)", "j.writeLocked(nil, j.used)", []string{"./internal/session/store", "-run", "CutoffsOnAFull"}},
	{"a node with a full disk counts as silent", "agent/cluster/confirm/unstored.go",
		"len(r.Answer) > 0", "len(r.Answer) < 0", []string{"./test/suites/cluster", "-run", "FullDisk"}},
	{"a slow member makes the others count as silent", "agent/cluster/confirm/confirm.go",
		"time.Until(deadline) < minAskTime", "deadline.IsZero()", []string{"./agent/cluster/confirm"}},
	{"a member that is busy with later orders counts as silent", "agent/cluster/replication/outbox.go",
		"g.made <= until", "true", []string{"./agent/cluster/replication", "-run", "ConfirmUntil"}},
	{"a member that is busy with a later announcement counts as silent", "agent/cluster/replication/bulk.go",
		"p.announcingSince <= until", "true", []string{"./agent/cluster/replication", "-run", "ConfirmUntil"}},
	{"a failed announcement is confirmed without the items that replace it", "agent/cluster/replication/bulk.go",
		"p.outbox.backdate(sessionKey(r.ID), b.made)", "", []string{"./agent/cluster/replication", "-run", "ConfirmUntil"}},
	{"a later cutoff confirms the one that it replaces", "agent/cluster/replication/outbox.go",
		"made = min(made, old.made)", "", []string{"./agent/cluster/replication", "-run", "ConfirmUntil"}},
	{"a later kill confirms the end that it replaces", "agent/cluster/replication/outbox.go",
		"successor.made = min(successor.made, old.made)", "", []string{"./agent/cluster/replication", "-run", "ConfirmUntil"}},
}
