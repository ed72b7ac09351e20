// SPDX-License-Identifier: Apache-2.0

package main

func inSimulated(test string) []string { return []string{"./test/oracles/simulation", "-run", test} }

// newsMutants has the promise that one host's trouble ends nothing on other hosts.
var newsMutants = []mutant{
	{"news: a node that is cut off ends sessions", "agent/cluster/replication/informed.go",
		"e.cfg.Table.SetInformedUntil(until)", "", inSimulated("ReturningHost")},
	{"news: a returning node decides before it compares", "agent/cluster/replication/informed.go",
		"if p.comparedFrom < p.silentUntil {", "if false {", []string{"./agent/cluster/replication", "-run", "Heard"}},
	{"news: a new majority decides at once", "agent/cluster/replication/informed.go",
		">= regroupTime", ">= 0", inSimulated("NewMajority")},
	{"news: a suspension never becomes an end", "internal/session/lifecycle.go",
		"t.undecided = true", "", inSimulated("LostHost")},
	{"news: a suspension leaves the connections", "agent/parts_session.go",
		"o.p.terminator.Suspend(s)", "", []string{"./test/suites/fleet", "-run", "CutOffHost"}},
	{"news: a holder's reboot loses the secret", "agent/cluster/escrow/escrow.go",
		"append(e.Held(), own...)", "own", inSimulated("TokenKey")},
	{"news: a reboot drops the tokens", "agent/parts_identity.go",
		"return p.cluster.AwaitsKey()", "return false", []string{"./test/suites/signin", "-run", "RevalidationInACluster"}},
}
