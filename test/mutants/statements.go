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
	{"statements: an order misses a cancel in flight", "agent/terminator/statements.go",
		"if !mayHaveStatements(c) {", "if true {", inPackage("./agent/terminator", "InFlight")},
}
