// SPDX-License-Identifier: Apache-2.0

package main

func inTunnels(test string) []string { return []string{"./test/oracles/tunnels", "-run", test} }

// tunnels has the promises that a TCP program behaves as it does without Curfew.
var tunnels = []mutant{
	{"a peer's reset drops its last bytes", "proxy/reset.go",
		"end == upstreamEnd || r.handler == nil", "false", inTunnels("Direct")},
	{"a peer's reset looks like an end", "proxy/reset.go",
		"f.ways[i].reset = true", "f.ways[i].reset = false", inTunnels("Direct")},
	{"a refused connection looks like an empty answer", "proxy/refuse.go",
		"reset(s.client)", "reset(nil)", inTunnels("NoEmptyAnswer")},
	{"an upstream is not offered HTTP/2", "proxy/startup.go",
		"upstream.alpn = alpn", "_ = alpn", inTunnels("ClientsProtocol")},
	{"a closed socket of another user counts as ours", "internal/client/closedsocket_linux.go",
		"return socket.UID, nil", "return self, nil", []string{"./internal/client", "-run", "ClosedSocket"}},
	{"lsof lists the sockets of all users", "internal/client/sameuser/lsof.go",
		`"-a", "-u"`, `"-u"`, []string{"./internal/client", "-run", "MacKeepsOthers"}},
}
