// SPDX-License-Identifier: Apache-2.0

package main

var inBalancerRig = []string{"./proxy", "-run", "Balancer|WindDown"}

func behindHAProxy(test string) []string { return []string{"./test/suites/balancer", "-run", test} }

// behindBalancer has the promises about load balancers and draining.
var behindBalancer = []mutant{
	{"balancer: everybody's header counts", "proxy/conn.go",
		"p.cfg.Agent.TrustsProxy(c.source.Addr())", "true", behindHAProxy("HeadersOfOthers")},
	{"balancer: a client without a header gets its address", "proxy/conn.go",
		"\tif c.unnamed() {\n\t\treturn errUnnamed\n\t}\n", "", inBalancerRig},
	{"balancer: its clients have no limits of their own", "proxy/balancer.go",
		"return c.takeSlot(c.proxy.slots)", "return c.takeSlot(c.proxy.headers)", inBalancerRig},
	{"balancer: HTTP servers see its address", "proxy/balancer.go",
		"if c.via != nil {\n\t\tin.Conn", "if c.unnamed() {\n\t\tin.Conn", behindHAProxy("WebAndAPI")},
	{"balancer: health checks are recorded", "agent/audit/recorder.go",
		"if c.IsCheck() {", "if false {", behindHAProxy("LeaveNoTrace")},
	{"balancer: a stopping agent accepts nothing", "agent/run.go",
		"p.proxy.WindDown(ctx)", "func() error { p.proxy.Close(); return p.proxy.WindDown(ctx) }()", behindHAProxy("StoppingAgent")},
}
