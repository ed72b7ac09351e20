// SPDX-License-Identifier: Apache-2.0

package main

var (
	inGateway = []string{"./agent/gateway", "-run", "Stream|Misdirected"}
	inStreams = []string{"./test/suites/clients", "-run", "AllStreams|ExtensionKeeps"}
)

// overHTTP has the promises about the connections of web applications.
var overHTTP = []mutant{
	{"two sessions share a new HTTP/2 connection", "proxy/browser.go",
		"known && id != request.session.ID", "known && id.IsZero()", inBrowsers},
	{"a further upstream socket is not tagged", "agent/kill/terminator/upstreams.go",
		"if g.kernel == nil {", "if g.kernel != nil {", inStreams},
	{"a session has any number of upstream sockets", "agent/kill/terminator/upstreams.go", "e.further++", "", inStreams},
	{"a kill leaves further upstream sockets", "agent/kill/terminator/cancel.go",
		"range upstreams[i]", "range upstreams[i][:1]", []string{"./agent/kill/terminator"}},
	{"a body can be the next request", "proxy/web/transport.go",
		"!held || !harmlessIfUnread(r.Method, body)", "!held", []string{"./proxy", "-run", "BodyIsNot"}},
	{"a request that has arrived is sent again", "proxy/browserupstream.go", " && u.acked == u.marked", "", inBrowsers},
	{"a web page can use a local port", "proxy/web/request.go", "if fromWebPage(r) {", "if r == nil {", inBrowsers},
	{"a browser is asked for a certificate", "proxy/browserhello.go",
		"return has(extEncryptThenMAC) &&", "return has(extEncryptThenMAC) ||", inBrowsers},
	{"plain HTTP is redirected to any host", "proxy/redirect.go",
		"known && strings.HasPrefix", `(known || host != "") && strings.HasPrefix`, inBrowsers},
	{"a pong is activity", "proxy/web/activity.go", " && w.sent.follow(p)", "", inBrowsers},
	{"a browser's new connection is activity", "internal/session/lifecycle.go",
		"case c.Passive:", "case c == nil:", inTable},
	{"the kernel misses the activity of a closed connection", "agent/kill/terminator/register.go",
		"t.Moved(c.Session(), number)", "", []string{"./test/suites/clients", "-run", "ActivityOfAClosed"}},
	{"streams take no slots at the gateway", "agent/gateway/listener.go",
		"s.growLocked(of, s.requests+1)", "s.growLocked(of, 1)", inGateway},
	{"another stream takes a revocation out of its slots", "agent/gateway/listener.go",
		"if s.revoking+revoking > 0 {", "if revoking > 0 {", inGateway},
}
