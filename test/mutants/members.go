// SPDX-License-Identifier: Apache-2.0

package main

// memberMutants has two changes of package fanout. The tests of each caller must notice them by themselves.
func memberMutants() (list []mutant) {
	const (
		file  = "agent/internal/members/fanout/reply.go"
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

	dropped("kill", "./agent/internal/order", "-run", "TestKillHearsEachMember")
	dropped("removal", "./agent/cluster/internal/confirm", "-run", "TestRemovalHasAnOutcome")
	dropped("drill", "./agent/internal/check/drill", "-run", "TestDrillHasARow")
	for _, question := range []string{"kill-connection", "explain", "connections", "audit"} {
		dropped(question, "./test/verdict", "-run", "TestEachQuestionAtEachMember/cut_off/^"+question)
	}

	merged("kill", "./agent/internal/order", "-run", "TestKillHearsEachMember")
	merged("drill", "./agent/internal/check/drill", "-run", "TestDrillHasARow")
	merged("audit", "./agent/internal/trail/search", "-run", "TestAMemberDoesNotAnswerForItsNamesake")
	return append(list, standInMutants...)
}

// standInMutants has the promises about the member that takes a command in place of the named one.
var standInMutants = []mutant{
	{"members: one that refuses the administrator stands in", "cmd/internal/cli/admincmd/remote.go",
		"!fits(me)", "!fits(me) && false", []string{"./cmd/curfew", "-run", "WhenAKillFailsOver"}},
	{"members: a drain goes to another node", "cmd/internal/cli/admincmd/remote.go",
		`case "lock",`, `case "drain", "lock",`, []string{"./cmd/curfew", "-run", "AboutTheClusterFailOver"}},
}
