// SPDX-License-Identifier: Apache-2.0

package main

func inReplication(test string) []string {
	return []string{"./agent/cluster/replication", "-run", test}
}

// pauseMutants has the promises that a pause counts as time, and takes no node out of service.
var pauseMutants = []mutant{
	{"pauses: a member ignores its peers", "agent/cluster/replication/partition.go",
		"e.countPauses()", "", inReplication("PauseCountsAsTime")},
	{"pauses: a member decides by old news", "agent/cluster/replication/pause.go",
		"e.missNews()", "", inReplication("PauseEndsIdle")},
	{"pauses: one wrong clock is enough", "agent/cluster/pauses/verdict.go",
		"agreeing >= 2", "agreeing >= 1", inReplication("OneWrongBootClock")},
	{"pauses: a new member lacks those of lost nodes", "agent/cluster/replication/receive.go",
		"e.learnPauses(s.paused)", "", inReplication("PauseCountsForClocks")},
	{"pauses: a step suspends nothing", "internal/session/clockstep.go",
		"t.steps = steps", "", []string{"./agent/cluster/pauses"}},
	{"pauses: a replaced proxy process waits for ever", "agent/cluster/replaced.go",
		"n.engine.ServeAlone()", "", inSimulated("Replaced")},
	{"pauses: a replaced proxy process breaks a promise", "agent/cluster/replaced.go",
		"n.standing.HasPromised() || ", "", inSimulated("Replaced")},
}
