// SPDX-License-Identifier: Apache-2.0

package main

// processMutants has the promises that a kill ends a person's processes, and nobody else's.
var processMutants = []mutant{
	{"processes: the default refuses a login", "agent/kill/logins/tracker.go",
		"err != nil && policy.Optional {", "err != nil && policy.Optional && false {",
		inPackage("./agent/kill/logins", "DefaultAllows")},
	{"processes: a late order ends nothing", "agent/kill/logins/review.go",
		"if kills.Later != nil {", "if false {", inPackage("./agent/kill/logins", "LateOrders")},
	{"processes: an old order ends a later login", "agent/kill/logins/review.go",
		" && kill.At.After(l.owner.Spared) {", " {",
		inPackage("./agent/kill/logins", "OldOrder")},
	{"processes: a cutoff ends what began after it", "internal/session/outliving.go",
		"case t.bornBeforeLocked(s.Origin, s.Born, &w.Cutoff):", "case true:",
		inPackage("./agent/kill/logins", "OrderThatArrives")},
	{"processes: a kill ends those of a live session", "agent/kill/logins/review.go",
		"if !isLive && byOrder != nil {", "if byOrder != nil {", inPackage("./agent/kill/logins", "OnlyAKill")},
	{"processes: a restored backup counts as a kill", "internal/session/outliving.go",
		" && !e.isPrecaution()", "", inPackage("./agent/kill/logins", "RestoredBackup")},
	{"processes: a fork during the pass is missed", "agent/kill/reaper/ending.go",
		"case hasForked || !isEmpty", "case !isEmpty", inPackage("./agent/kill/reaper", "Trapped")},
	{"processes: root's sshd is signalled", "agent/kill/reaper/ending.go",
		"if !p.Command && p.UID == 0 {", "if false {", inPackage("./agent/kill/reaper", "OnlyTheCommands")},
	{"processes: a claim may lead anywhere", "agent/kill/reaper/peer.go",
		"if !leadsTo(own.Remote, upstream) {", "if false {", inPackage("./test/suites/hostileproxy", "CanBeClaimed")},
	{"processes: maintenance counts as a kill", "internal/session/outliving.go",
		" && e.Reason != ReasonMaintenance", "", inPackage("./agent/kill/logins", "MaintenanceSpares")},
	{"processes: maintenance replaces an earlier kill", "internal/session/cutoffcodec.go",
		"maintenanceIssuer + issuer", "issuer", inPackage("./agent/kill/logins", "MaintenanceHides")},
	{"processes: a local kill of all spares some", "agent/kill/logins/local.go",
		"k.reaper.EndsSpared = req.All", "", inPackage("./agent/kill/logins", "SparedUntil")},
	{"processes: sudo nohup counts as shared", "bpf/procmark/shared_linux.go",
		" && facts.HasMoved != 0", "", inPackage("./bpf/procmark", "OnlyRoot")},
	{"processes: the verdict ignores them", "agent/api/verdict.go",
		"problems = append(problems, judgeProcesses(node)...)", "", inPackage("./agent/kill/logins", "Survivors")},
}
