// SPDX-License-Identifier: Apache-2.0

package main

// memberMutants has two changes of package fanout. The tests of each caller must notice them by themselves.
func memberMutants() (list []mutant) {
	const (
		file  = "agent/internal/fanout/reply.go"
		yield = "reply := <-replies\n"
		loop  = "replies := make(chan Reply[A], len(members))\n"

		dropSilent = yield + "if reply.Silent() { continue }\n"
		// Of the members with one name, only the first is asked.
		mergeNames = "names := map[string]bool{}\nvar merged []roster.Member\n" +
			"for _, m := range members { if !names[m.Name] { merged = append(merged, m) }\nnames[m.Name] = true }\n" +
			"members = merged\n" + loop
	)
	cells := func(pattern string) []string {
		return []string{"./test/verdict", "-run", "TestEachQuestionAtEachMember/" + pattern}
	}
	ofAKill := []string{"./agent/internal/order", "-run", "TestKillHearsEachMember"}

	list = append(list, mutant{"members: the reply of a silent member is dropped: kill", file, yield, dropSilent, ofAKill})
	for _, question := range []string{"kill-connection", "drill", "explain", "connections", "audit"} {
		list = append(list, mutant{"members: the reply of a silent member is dropped: " + question, file,
			yield, dropSilent, cells("cut_off/^" + question)})
	}
	list = append(list, mutant{"members: the reply of a silent member is dropped: removal", file, yield, dropSilent,
		[]string{"./agent/cluster/internal/confirm", "-run", "TestRemovalHasAnOutcome"}})

	list = append(list, mutant{"members: namesakes are merged: kill", file, loop, mergeNames, ofAKill})
	for _, question := range []string{"kill-connection", "drill", "audit"} {
		list = append(list, mutant{"members: namesakes are merged: " + question, file,
			loop, mergeNames, cells("rebuilt_after_a_stop/attempt/^" + question)})
	}
	return list
}
