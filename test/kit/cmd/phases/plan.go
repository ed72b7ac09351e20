// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

// A phase is one run of go test. Phases follow each other, so that no compiler or simulation competes with a real
// deadline. test/kit/scripts/test.sh starts them.
type phase string

// The phases of make test.
const (
	tools  phase = "tools"  // tests that run a compiler or npm
	unit   phase = "unit"   // the default for packages that are no suite; CI adds the race detector
	agents phase = "agents" // the default for test/suites, test/oracles and test/hosts
)

// The phases of make test-long.
const (
	longTools  phase = "long-tools" // also models and simulations
	loads      phase = "loads"      // tests that take all processors
	longAgents phase = "long-agents"
)

var phases = []phase{tools, unit, agents, longTools, loads, longAgents}

// long returns the phase for those tests of p's packages that call kit.Long.
func (p phase) long() phase {
	switch p {
	case tools, unit:
		return longTools
	case agents:
		return longAgents
	}
	return p
}

// target returns the target of make that runs a phase.
func (p phase) target() string {
	if p == p.long() {
		return "test-long"
	}
	return "test"
}

// plan lists the packages that are not in their default phase, or that should start early because they are slow.
// A package belongs to the first phase that lists it; a later one only says when its long tests start.
// If you move a test into make test, also move its programs in test/kit/scripts/setup.sh.
var plan = map[phase][]string{
	tools: {
		"test/kit/harness", "test/rules/conventions", "test/bench", "test/rules/mutants", "test/kit/scripts", "test/kit/cmd/failures",
	},
	unit: {
		"proxy", "agent/cluster/replication", "internal/client", "cmd/curfew", "agent/gateway", "gossip/mesh", "gossip", "internal/trust/pki",
		"test/kit",
	},
	agents: {
		"test/suites/cluster", "test/suites/databases", "test/suites/signin", "test/suites/lastbyte", "test/suites/hostileproxy", "test/suites/e2e", "test/suites/web",
		"test/suites/connectors", "test/suites/upgrade", "test/suites/dashboard", "test/suites/fleet", "test/suites/grants", "test/oracles/tunnels", "test/suites/saml",
		"test/suites/certificates", "test/suites/catalog", "test/suites/programs", "bpf", "test/suites/demo", "test/oracles/explain", "test/suites/balancer", "test/rules/compat",
		"test/bench/kills", "test/bench/scale",
	},
	longTools: {"test/kit/opa", "test/oracles/simulation", "test/oracles/models"},
	longAgents: {
		"test/suites/databases", "test/suites/web", "test/rules/compat", "test/oracles/tunnels", "test/suites/connectors", "test/oracles/deadlines", "test/oracles/soak",
		"test/suites/signin", "test/suites/clients", "test/oracles/operations", "test/oracles/kills", "test/suites/verdict", "test/suites/cluster", "test/suites/dashboard",
		"test/oracles/requests", "test/oracles/explain", "test/suites/grants", "test/suites/opa", "test/suites/kubernetes",
	},
}

// A row takes tests out of their package's phase.
type row struct {
	phase phase
	dir   string
	tests string // a pattern that must match a whole name
}

// compilersAndLoads would disturb the other tests of their packages, or be disturbed.
var compilersAndLoads = []row{
	{tools, "test/rules/compat", "TestListsOnlyGrow"},
	{tools, "cmd/curfew", "Test(BuildSetsTheVersion|GoBuildAndPackagesHaveOneVersion)"},
	{agents, "proxy", "TestIdleMemory"}, // the race detector would spoil the measurement
	{longTools, "test/oracles/deadlines", "TestSimulation"},
	{longTools, "test/suites/programs", "TestAGeneratedClientKills"},
	{loads, "test/suites/upgrade", "Test.*UpgradesUnderLoad"},
}

// onOneProcessor has the unit tests that simulate whole clusters. Go's race detector can crash if two threads fire
// timers of one synctest bubble at the same moment (go.dev/issue/78156). It still finds races on one processor.
var onOneProcessor = []string{"gossip", "agent/cluster/replication", "agent/cluster"}

// mostlyWaiting has the suites of make test that use less than half a processor, and how many tests each runs at a time.
var mostlyWaiting = map[string]int{
	"test/suites/connectors": 7, "test/suites/upgrade": 7, "test/suites/fleet": 6, "test/suites/certificates": 8,
	"test/suites/hostileproxy": 4, "bpf": 4,
}

// phaseOf returns the phase of those tests of a package that have no mark and no row.
func phaseOf(dir string) phase {
	for _, p := range phases {
		if slices.Contains(plan[p], dir) {
			return p
		}
	}

	if slices.Contains([]string{"test/suites", "test/oracles", "test/hosts"}, path.Dir(dir)) {
		return agents
	}
	return unit
}

// flagFor returns the flag that makes the test program of a package run the tests of a phase, and whether it has any.
func flagFor(p phase, dir string, m marks) (flag string, hasTests bool) {
	usual := phaseOf(dir)

	var own, others []string
	if p == usual.long() {
		own = slices.Concat(m.long, m.partlyLong)
	} else {
		others = slices.Clone(m.long)
	}

	for _, r := range compilersAndLoads {
		switch {
		case r.dir != dir:
		case r.phase == p:
			own = append(own, r.tests)
		default:
			others = append(others, r.tests)
		}
	}

	if p == usual {
		return "-test.skip=" + anyOf(others), true
	}
	return "-test.run=" + anyOf(own), len(own) > 0
}

func anyOf(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }

// packagesOf returns those of dirs that have tests in a phase, in the order in which they should start.
func packagesOf(p phase, dirs []string) (chosen []string, err error) {
	for _, dir := range dirs {
		m, err := readMarks(dir)
		if err != nil {
			return nil, err
		}
		if _, hasTests := flagFor(p, dir, m); hasTests {
			chosen = append(chosen, dir)
		}
	}

	rank := func(dir string) int {
		if i := slices.Index(plan[p], dir); i >= 0 {
			return i
		}
		return len(plan[p])
	}
	slices.SortStableFunc(chosen, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return chosen, nil
}
