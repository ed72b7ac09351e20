// SPDX-License-Identifier: Apache-2.0

package main

// processMutants has the promises that a kill ends a person's processes, and nobody else's.
var processMutants = []mutant{
	{"processes: the default refuses a login", "internal/ssh/logins/tracker.go",
		"err != nil && policy.Optional {", "err != nil && policy.Optional && false {",
		inPackage("./internal/ssh/logins", "DefaultAllows")},
	{"processes: a late order ends nothing", "internal/ssh/logins/review.go",
		"if kills.Later != nil {", "if false {", inPackage("./internal/ssh/logins", "LateOrders")},
	{"processes: an old order ends a later login", "internal/ssh/logins/review.go",
		" && kill.At.After(l.owner.Spared) {", " {",
		inPackage("./internal/ssh/logins", "OldOrder")},
	{"processes: a cutoff ends what began after it", "agent/session/outliving.go",
		"case t.bornBeforeLocked(s.Origin, s.Born, &w.Cutoff):", "case true:",
		inPackage("./internal/ssh/logins", "OrderThatArrives")},
	{"processes: a kill ends those of a live session", "internal/ssh/logins/review.go",
		"if !isLive && byOrder != nil {", "if byOrder != nil {", inPackage("./internal/ssh/logins", "OnlyAKill")},
	{"processes: a restored backup counts as a kill", "agent/session/outliving.go",
		" && !e.isPrecaution()", "", inPackage("./internal/ssh/logins", "RestoredBackup")},
	{"processes: a fork during the pass is missed", "internal/ssh/reaper/ending.go",
		"case hasForked || !isEmpty", "case !isEmpty", inPackage("./internal/ssh/reaper", "Trapped")},
	{"processes: root's sshd is signalled", "internal/ssh/reaper/ending.go",
		"if !p.Command && p.UID == 0 {", "if false {", inPackage("./internal/ssh/reaper", "OnlyTheCommands")},
	{"processes: a claim may lead anywhere", "internal/ssh/reaper/peer.go",
		"if !leadsTo(own.Remote, upstream) {", "if false {", inPackage("./test/hostile", "CanBeClaimed")},
	{"processes: maintenance counts as a kill", "agent/session/outliving.go",
		" && e.Reason != ReasonMaintenance", "", inPackage("./internal/ssh/logins", "MaintenanceSpares")},
	{"processes: maintenance replaces an earlier kill", "agent/session/cutoffcodec.go",
		"maintenanceIssuer + issuer", "issuer", inPackage("./internal/ssh/logins", "MaintenanceHides")},
	{"processes: a local kill of all spares some", "internal/ssh/logins/local.go",
		"k.reaper.EndsSpared = req.All", "", inPackage("./internal/ssh/logins", "SparedUntil")},
	{"processes: sudo nohup counts as shared", "internal/ssh/procmark/shared_linux.go",
		" && facts.HasMoved != 0", "", inPackage("./internal/ssh/procmark", "OnlyRoot")},
	{"processes: the verdict ignores them", "agent/api/verdict.go",
		"problems = append(problems, judgeProcesses(node)...)", "", inPackage("./internal/ssh/logins", "Survivors")},
}
