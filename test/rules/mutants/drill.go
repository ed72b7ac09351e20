// SPDX-License-Identifier: Apache-2.0

package main

func onRealNodes(test string) []string { return []string{"./test/suites/cluster", "-run", test} }

// drillMutants has the promises that a drill finds a node which does not enforce, and that it touches nobody.
var drillMutants = []mutant{
	{"drill: the gate is not tested alone", "agent/health/drill/participant.go",
		"p.gateOpen.Store(open)", "", onRealNodes("DetachedGate")},
	{"drill: late bytes are not counted", "agent/health/drill/stream.go",
		"if a.sent > ended {", "if false {", []string{"./agent/health/drill"}},
	{"drill: its kill has a record of its own", "agent/health/drill/leader.go",
		"Drill: true", "Drill: false", onRealNodes("TouchesNobody")},
	{"drill: its sessions stay in the list", "internal/session/list.go",
		"if e.isSpentDrill() {", "if false {", onRealNodes("TouchesNobody")},
	{"drill: a reload cuts its streams", "agent/authz/review.go",
		"if e.Session.Method == session.MethodDrill {", "if false {", onRealNodes("InterruptedDrill")},
	{"health: a node in user space counts as enforcing", "agent/api/health.go",
		" && n.Enforcement == EnforcesInKernel", "", onRealNodes("NodeInUserSpace")},
}
