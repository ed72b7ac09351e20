// SPDX-License-Identifier: Apache-2.0

package main

// statementMutants has the promises that a statement is over only when its server says so, and that nobody else is hit.
var statementMutants = []mutant{
	{"statements: an accepted cancel counts as the end", "proxy/internal/postgres/cancel.go",
		"if s.Ended(reactionTimeout) {", "if true {", inPackage("./test/databases", "/postgres$/KillOfAStubborn")},
	{"statements: a crash forgets busy connections", "internal/statements/slots.go",
		"s.state().Store(slotBusy)", "s.state().Store(slotIdle)", inPackage("./internal/statements", "Crash")},
	{"statements: an overflow is dropped", "internal/statements/list.go",
		"\t\tl.countLocked(e)\n", "", inPackage("./internal/statements", "Overflow")},
	{"statements: a process ID that was used again is ended", "proxy/internal/postgres/witness.go",
		"if p.started > w.backend.LoggedIn {", "if false {", inPackage("./proxy/internal/postgres", "NobodyElses")},
	{"statements: KILL gets a pooler's ID", "proxy/internal/mysql/identity.go",
		"answered && id !=", "false && answered && id !=", inPackage("./test/databases", "/mariadb$/KillBehindAPooler")},
	{"statements: a balancer's close counts as the end", "proxy/internal/postgres/cancel.go",
		"return t.exited ||", "return true ||", inPackage("./proxy", "OnlyAnAnswer")},
	{"statements: a timeout counts as the server's close", "proxy/evidence.go",
		"v.unreachable = true", "v.unreachable = false", inPackage("./proxy", "FailedSocket")},
	{"statements: a lost connector counts as the server's close", "proxy/evidence.go",
		`case v.conn.service.connector != "":`, "",
		inPackage("./test/databases", "/postgres$/PassthroughAtAConnector")},
	{"statements: a connector's FIN counts as the server's close", "proxy/conversation.go",
		"v.unreachable || connectorLost", "v.unreachable || false", inPackage("./proxy", "FailedSocket")},
	{"statements: a pooler is asked to close", "proxy/internal/postgres/passthrough.go",
		" || !isPostgreSQL(ctx, s)", "", inPackage("./test/databases", "/pgbouncer$/OwnTLS")},
	{"statements: a late close counts with passthrough", "proxy/evidence.go",
		"waited > maxCloseDelay", "waited < 0", inPackage("./proxy", "FailedSocket")},
	{"statements: a silent old process has some for SSH", "agent/internal/handover/standin.go",
		"if e.record.Database {", "if e.cancels {", inPackage("./agent/internal/handover", "SilentProcess")},
	{"statements: an order misses a cancel in flight", "agent/terminator/statements.go",
		"if !c.Database {", "if true {", inPackage("./agent/terminator", "InFlight")},
}
