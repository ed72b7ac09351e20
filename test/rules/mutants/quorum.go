// SPDX-License-Identifier: Apache-2.0

package main

// withoutMajority is one change, which the tests of each kind of order must notice.
func withoutMajority(order string) mutant {
	return mutant{"quorum: passing over needs no majority: " + order, "agent/cluster/quorum/quorum.go",
		"return 2*count > total", "return count > 0", []string{"./test/oracles/simulation", "-run", "TestOrdersShareOneQuorum/" + order}}
}

// quorumMutants has the promises about the members that must confirm an order.
var quorumMutants = []mutant{
	withoutMajority("kill"),
	withoutMajority("node"),
	withoutMajority("connector"),
	{"a removed node counts as stopped without witnesses", "agent/cluster/former.go",
		"if n.confirm.PassesOver(ctx, id) {", "if true {", []string{"./test/oracles/simulation", "-run", "TestRemovalWarnsOfAHostThat"}},
	{"an order does not warn of a second cluster", "agent/kill/record.go",
		"r.Members.SecondCluster()", "nil", []string{"./test/suites/cluster", "-run", "TestBothSidesReportASecondCluster"}},
	{"a node that waits to join looks like a second cluster", "agent/cluster/waiting.go",
		"if t.waiting.Load() {", "if false {", []string{"./test/suites/cluster", "-run", "TestRebuiltNodeFoundsNoSecondCluster"}},
	{"a repeated removal is confirmed without a write", "internal/trust/pki/removal.go",
		" && !i.removed.unstored", "", []string{"./test/oracles/simulation", "-run", "TestRemovalOnAFailedDisk"}},
}
