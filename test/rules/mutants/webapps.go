// SPDX-License-Identifier: Apache-2.0

package main

var (
	inRequestRules = []string{"./agent/authz", "-run", "Request|Ambiguous|Method"}
	inWebSettings  = []string{"./proxy/web"}
)

// webSettings has the promises about what reaches a web application.
var webSettings = []mutant{
	{"a path with dots slips past a rule", "agent/authz/request.go",
		"case hasLooseSegment(path):", "case false:", inRequestRules},
	{"a second method slips past a rule", "agent/authz/request.go", "if r.Overridden {", "if false {", inRequestRules},
	{"an open request outlives its permission", "agent/authz/openrequests.go", "\tr.End()\n", "", inRequestRules},
	{"a request passes between two policies", "agent/authz/openrequests.go",
		"p.checked[service] = false", "_ = service", inRequestRules},
	{"a client can send a service's own identity header", "proxy/web/foreign.go",
		`return content != "keep"`, `return content == ""`, inWebSettings},
	{"a user adds a group of Kubernetes", "proxy/web/impersonation.go",
		"if !a.impersonates() {", "if true {", []string{"./proxy", "-run", "Impersonation"}},
	{"groups are left out silently", "proxy/web/identity.go", "if len(omitted) > 0 {", "if false {", inWebSettings},
	{"a token keeps old groups", "proxy/web/forward.go",
		"slices.Equal(last.groups, s.Identity.Groups)", "slices.Equal(last.groups, last.groups)", inWebSettings},
}

// emergency has the promises of the views for administrators.
var emergency = []mutant{
	{"the updates of top are activity", "cmd/curfew/top/model.go",
		"tea.Batch(m.poll(), ", "tea.Batch(m.fetch(), ", []string{"./cmd/curfew/top"}},
	{"enter after a reason closes the question of top", "cmd/curfew/top/kill.go",
		`d.reason != ""; !d.entered {`, `d.reason != ""; true {`, []string{"./cmd/curfew/top"}},
	{"a list of connections hides a silent node", "agent/control/server/connections.go",
		"silent = append(silent, r.Name)", "", []string{"./test/suites/cluster", "-run", "TestConnectionsOfAllNodes"}},
}
