// SPDX-License-Identifier: Apache-2.0

package main

var (
	atLocalPorts = []string{"./proxy", "-run", "LocalPort"}
	inHellos     = []string{"./proxy", "-run", "OlderGo"}
)

// localPortMutants has the promises to programs at a web application.
var localPortMutants = []mutant{
	{"a redirect leads a program away from its local port", "proxy/web/forward.go",
		"if connOf(r.Request).tunnel() {", "if false {", atLocalPorts},
	{"a relative redirect names another host", "proxy/web/localport.go",
		"if !namesHost(rest) {", "if true {", atLocalPorts},
	{"a URL is translated whose host only begins alike", "proxy/web/localport.go",
		`rest == "" || strings.ContainsAny(rest[:1], "/?#")`, "true", atLocalPorts},
	{"a local port ignores upstream_host", "proxy/web/headers.go",
		"user.local, out.Host)", "user.local, r.In.Host)", atLocalPorts},
	{"WebDAV gets the wrong scheme over TLS", "proxy/service.go",
		"UpstreamTLS = s.Upstream.TLS != nil", "UpstreamTLS = false", atLocalPorts},
	{"older Go cannot show its certificate", "proxy/browserhello.go",
		"return !has(extRecordSizeLimit)", "return false", inHellos},
	{"an older Safari is asked for a certificate", "proxy/browserhello.go",
		" && endsWithTLS13(hello.CipherSuites)", "", inHellos},
	{"a Firefox without TLS 1.2 is asked for a certificate", "proxy/browserhello.go",
		"return !has(extRecordSizeLimit)", "return true", inHellos},
}
