// SPDX-License-Identifier: Apache-2.0

package main

func inUpgrade(test string) []string { return []string{"./test/suites/upgrade", "-run", test} }

var inCopiedTable = []string{"./internal/session", "-run", "AdoptedTable"}

// acrossUpgrades has the promises about curfew upgrade.
var acrossUpgrades = []mutant{
	{"upgrade: what a release has stored does not open", "internal/session/store/store.go",
		`const format = "curfew-sessions-2"`, `const format = "curfew-sessions-3"`,
		inPackage("./test/rules/compat", "TestStored")},
	{"upgrade: ends during the copy are lost", "internal/session/carry.go",
		"\t\tf.sessions[id] = true\n", "", inCopiedTable},
	{"upgrade: locks during the copy are lost", "internal/session/carry.go",
		"\t\tf.cutoffs[c] = true\n", "", inCopiedTable},
	{"upgrade: the new process does not know the entries in the kernel", "agent/kill/terminator/handover.go",
		"e.open, e.deadline, e.timeout = true,", "e.open, e.deadline, e.timeout = false,", inUpgrade("ActivityInAnOld")},
	{"upgrade: statements in old processes go on", "agent/daemon/handover/successor.go",
		"c.Relay.(session.Canceller); ok {", "c.Relay.(session.Canceller); ok && false {", inUpgrade("KillTells")},
	{"upgrade: old processes keep an outdated password of cancel_as", "agent/reload.go",
		"\tp.handover.Reconfigured()\n", "", []string{"./test/suites/databases", "-run", "Databases/mariadb/KillAfterAnUpgrade"}},
	{"upgrade: activity in old processes does not count", "agent/daemon/handover/successor.go",
		"\t\tn.report(turn)\n", "", inUpgrade("ActivityInAnOld")},
	{"upgrade: the new policy spares old connections", "agent/upgrade.go",
		"\t\tp.authorizer.ReviewAll(ctx)\n", "", inUpgrade("PolicyReaches")},
	{"upgrade: open requests are forgotten", "agent/daemon/handover/relay.go",
		"\t\ts.cfg.Authorizer.AdoptRequestUntil(r.requests[open.ID], open.EngineEnd)\n", "", inUpgrade("PolicyReaches")},
	{"upgrade: a late request is answered", "agent/daemon/handover/door.go",
		"v.cutOff = !v.answering; v.cutOff", "v.cutOff = false; v.cutOff",
		[]string{"./agent/daemon/handover", "-run", "LateRequest"}},
	{"upgrade: a lost majority is forgotten", "agent/cluster/node.go",
		"n.startStrictTimer(n.timeWithoutMajority())", "", inUpgrade("InAPartition")},
	{"upgrade: an old process may close its link and go on", "agent/daemon/handover/relay.go",
		"\t\ts.cfg.Terminator.Cut(ctx, c.record, session.Refuse(session.ReasonRelayError, errProcessGone))\n", "",
		[]string{"./test/suites/hostileproxy", "-run", "OldProcess/close"}},
	{"upgrade: an old process may outlive its age", "agent/daemon/enforcer/retired.go",
		"limit > 0 && bpf.Now()", "limit < 0 && bpf.Now()", []string{"./test/suites/hostileproxy", "-run", "OldProcess/outlive"}},
	{"upgrade: a full disk ends the old process", "agent/run.go",
		"err != nil && ctx.Err() != nil && t.ctx.Err() == nil", "false", inUpgrade("FullDisk")},
	{"upgrade: it begins while many local kills wait", "agent/daemon/handover/give.go",
		"return errManyNotes", "return nil", inUpgrade("ManyLocalKills")},
	{"upgrade: sign-ins under way are lost", "agent/identity/carry.go",
		"\tl.pending.byKey[lg.key] = lg\n", "", []string{"./test/suites/signin", "-run", "TokensSurviveUpgrades"}},
}
