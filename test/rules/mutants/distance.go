// SPDX-License-Identifier: Apache-2.0

package main

// distanceMutants has the promises for long and slow lines.
var distanceMutants = []mutant{
	{"distance: an order does not wait for a slow cancel", "agent/kill/ask.go",
		"r.awaitAllCancels(ctx, q, latest)", "", inPackage("./agent/kill", "WaitsForCancels")},
	{"distance: a lost login hides the success of a cancel", "proxy/protocol/mysql/kill.go",
		"at.NoteKill()", "", inPackage("./test/suites/databases", "TestDatabases/mysql/KillLosesItsLogin")},
	{"distance: the server's error outruns its cancel", "proxy/outcome.go",
		"if !tried && x.server.cancelSent", "if false && x.server.cancelSent",
		inPackage("./test/suites/databases", "TestDatabases/postgres/KillIsConfirmedLate")},
	{"distance: an idle slot outruns its cancel", "internal/statements/slots.go",
		"case !dead && !it.inherited", "case false && !it.inherited", inPackage("./internal/statements", "IdleSlot")},
	{"distance: a request has a fixed time", "gossip/request.go",
		"exchange(stall.Watch(ctx, conn), data)", "exchange(conn, data)", inPackage("./gossip", "SlowStreams")},
	{"distance: the list of members has a fixed time", "gossip/transport.go",
		"return stall.Conn(conn), nil", "_ = stall.Conn\n\treturn conn, nil", inPackage("./gossip", "SlowStreams")},
	{"distance: a lost reset is not repeated", "proxy/relay.go",
		"r.far.repeatReset()", "", inPackage("./test/suites/e2e", "LostReset/tcp")},
	{"distance: no repeat if the proxy closes first", "proxy/browserdial.go",
		"r.sockets.noteEnd()", "", inPackage("./test/suites/e2e", "LostReset/slow-enforcer")},
	{"distance: no repeat if the proxy closes before it reads", "proxy/browserupstream.go",
		"u.deadAtClose = last.State == unix.BPF_TCP_CLOSE", "", inPackage("./proxy", "DestroyedUpstream")},
	{"distance: single bytes keep a request alive", "internal/net/stall/stall.go",
		"left := min(", "left := max(", inPackage("./internal/net/stall", "RealProgress")},
}
