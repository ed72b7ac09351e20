// SPDX-License-Identifier: Apache-2.0

package main

// memberMutants has two changes of package fanout. The tests of each caller must notice them by themselves.
func memberMutants() (list []mutant) {
	const (
		file  = "agent/cluster/fanout/reply.go"
		yield = "reply := <-replies\n"
		loop  = "replies := make(chan Reply[A], len(members))\n"

		dropSilent = yield + "if reply.Silent() { continue }\n"
		// Of the members with one name, only the first is asked.
		mergeNames = "names := map[string]bool{}\nvar merged []roster.Member\n" +
			"for _, m := range members { if !names[m.Name] { merged = append(merged, m) }\nnames[m.Name] = true }\n" +
			"members = merged\n" + loop
	)
	dropped := func(caller string, test ...string) {
		list = append(list, mutant{"members: a silent one is dropped: " + caller, file, yield, dropSilent, test})
	}
	merged := func(caller string, test ...string) {
		list = append(list, mutant{"members: namesakes are merged: " + caller, file, loop, mergeNames, test})
	}

	dropped("kill", "./agent/kill", "-run", "TestKillHearsEachMember")
	dropped("removal", "./agent/cluster/confirm", "-run", "TestRemovalHasAnOutcome")
	dropped("drill", "./agent/health/drill", "-run", "TestDrillHasARow")
	for _, question := range []string{"kill-connection", "explain", "connections", "audit"} {
		dropped(question, "./test/suites/verdict", "-run", "TestEachQuestionAtEachMember/cut_off/^"+question)
	}

	merged("kill", "./agent/kill", "-run", "TestKillHearsEachMember")
	merged("drill", "./agent/health/drill", "-run", "TestDrillHasARow")
	merged("audit", "./agent/audit/search", "-run", "TestAMemberDoesNotAnswerForItsNamesake")
	return append(list, standInMutants...)
}

// standInMutants has the promises about the member that takes a command in place of the named one.
var standInMutants = []mutant{
	{"members: one that refuses the administrator stands in", "internal/net/standin/standin.go",
		"!fits(me)", "!fits(me) && false", []string{"./cmd/curfew", "-run", "WhenAKillFailsOver"}},
	{"members: a drain goes to another node", "cmd/curfew/admincmd/remote.go",
		`case "lock",`, `case "drain", "lock",`, []string{"./cmd/curfew", "-run", "AboutTheClusterFailOver"}},
}
