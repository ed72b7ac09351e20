// SPDX-License-Identifier: Apache-2.0

package main

// connectorMutants has the promises that a connector is only its own host, and changes nothing about an end.
var connectorMutants = []mutant{
	{"connectors: quiet connections get no keep-alives", "cmd/internal/connector/greet.go",
		"dialout.ALPN, filler.ALPN}", "dialout.ALPN, filler.ALPN[1:]}", inPackage("./test/connectors", "Quiet")},
	{"keep-alives are sent into a pause", "proxy/fillers.go",
		"SinceAck <= tcpstate.HurriedProbes", "SinceAck >= 0", inPackage("./test/tunnels", "IntoAPause")},
	{"connectors: a slow server gets its backlog after a kill", "cmd/internal/connector/relay.go",
		"r.sessionEnded)", "func() {})", inPackage("./test/connectors", "AfterAKill")},
	{"connectors: any address is allowed", "cmd/internal/connector/upstreams.go",
		"!slices.Contains(u.allowed, r.Upstream)", `slices.Contains(u.allowed, "")`,
		inPackage("./test/connectors", "OnlyWhatItAllows")},
	{"connectors: a second host gets a name", "agent/internal/hub/roster.go",
		"known != nil && known.Holder != c.Holder", "false", inPackage("./test/connectors", "ATokenGives")},
	{"connectors: a removal cuts nothing", "agent/connectors.go",
		"if lost {", "if false {", inPackage("./test/connectors", "RemovalEnds")},
	{"connectors: an old process cannot cancel", "agent/parts.go",
		"Lend: p.lendSpare", "Lend: nil", inPackage("./test/databases", "TestDatabases/postgres/ThroughAConnector")},
	{"connectors: a connector that returns gets no cancel", "proxy/statements.go",
		"&& p.cfg.Connectors.Away(s.connector, *t.Route):", "&& true:", inPackage("./test/connectors", "Crashed")},
	{"connectors: a proxy's FIN passes for the server's", "proxy/conversation.go",
		"connectorLost := cut && ", "connectorLost := false && ", inPackage("./test/connectors", "Crashed")},
	{"connectors: a removal hides a statement from kills", "proxy/cancel.go",
		"list.Add(r.runningEntry(why), x.began)", "list.End(statements.KeyOf(r.record), 0)",
		inPackage("./test/connectors", "ALostStatement")},
	{"connectors: a proxy's FIN ends a script", "proxy/heldupstream.go",
		"cut && !outerLegEnded(from)", "false", inPackage("./test/connectors", "AScript")},
	{"connectors: a stop has only the spares for its cancels", "proxy/winddown.go",
		"forConnectors) == 0", "forConnectors) >= 0", inPackage("./test/connectors", "ThatStops")},
	{"connectors: all databases have one authority", "internal/authority/connector.go",
		`"authority of connector "+connector`, `""`, inPackage("./test/databases", "OneConnector/postgres")},
	{"connectors: all hosts have one principal", "internal/authority/connector.go",
		`account + "@" + connector`, "account", inPackage("./test/tunnels", "OneConnector")},
}
