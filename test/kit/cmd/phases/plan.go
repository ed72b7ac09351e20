// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"path"
	"regexp"
	"slices"
)

// A phase is one run of go test. Phases follow each other, so that no compiler or simulation competes with a real
// deadline. test/kit/scripts/test.sh starts them.
type phase string

// Each test has its place in the phases of make test or in those of make test-long.
const (
	unit phase = "unit" // the default for packages that are no suite; go test caches their results
	core phase = "core" // tests that call kit.Core, and the unit tests that kit.Uncached has put off

	agents     phase = "agents"     // the default for test/suites, test/oracles and test/hosts
	longTools  phase = "long-tools" // compilers, models and simulations
	loads      phase = "loads"      // tests that take all processors
	longAgents phase = "long-agents"
)

var places = []phase{unit, core, agents, longTools, loads, longAgents}

// These phases take tests from the others, for .ci/run and the race detector.
const (
	guards         phase = "guards"          // those of the phase agents that a mutant names
	race           phase = "race"            // all unit tests that are not long
	raceConcurrent phase = "race-concurrent" // those of the concurrent packages
)

// long returns the phase for those tests of p's packages that call kit.Long.
func (p phase) long() phase {
	switch p {
	case unit, race, raceConcurrent:
		return longTools
	case core, agents, guards:
		return longAgents
	}
	return p
}

// plan lists the packages that are not in their default phase, or that should start early because they are slow.
// A package belongs to the first phase that lists it; a later one only says when its long tests start.
// If you move a test to an earlier tier, also move its programs in test/kit/scripts/setup.sh.
var plan = map[phase][]string{
	unit: {
		"proxy", "agent/cluster/replication", "internal/client", "cmd/curfew", "agent/gateway", "gossip/mesh", "gossip", "internal/trust/pki",
		"test/rules/conventions", "test/kit",
	},
	core: {"bpf"},
	agents: {
		"test/suites/cluster", "test/suites/databases", "test/suites/signin", "test/suites/lastbyte", "test/suites/hostileproxy", "test/suites/e2e", "test/suites/web",
		"test/suites/connectors", "test/suites/upgrade", "test/suites/dashboard", "test/suites/fleet", "test/suites/grants", "test/oracles/tunnels", "test/suites/saml",
		"test/suites/certificates", "test/suites/catalog", "test/suites/programs", "test/suites/demo",
		"test/oracles/explain", "test/suites/balancer", "test/rules/compat",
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
	{longTools, "cmd/curfew", "Test(BuildSetsTheVersion|GoBuildAndPackagesHaveOneVersion)"},
	{longTools, "test/kit/harness", "Test(BuildPrograms|CacheKnowsTheSourcesOfThePrograms)"},
	{agents, "proxy", "TestIdleMemory"}, // the race detector would spoil the measurement
	{longTools, "test/oracles/deadlines", "TestSimulation"},
	{longTools, "test/suites/programs", "TestAGeneratedClientKills"},
	{loads, "test/suites/upgrade", "Test.*UpgradesUnderLoad"},
}

// onOneProcessor has the unit tests that simulate whole clusters. Go's race detector can crash if two threads fire
// timers of one synctest bubble at the same moment (go.dev/issue/78156). It still finds races on one processor.
var onOneProcessor = []string{"gossip", "agent/cluster/replication", "agent/cluster"}

// concurrent has the trees whose goroutines share the most state. .ci/run runs their unit tests under the race detector,
// with -short.
var concurrent = []string{
	"proxy", "gossip", "internal/session", "internal/tunnel", "agent/cluster", "agent/kill", "agent/gateway", "agent/daemon",
	"agent/audit/trail",
}

// mostlyWaiting has the suites that use less than half a processor, and how many tests each runs at a time.
var mostlyWaiting = map[string]int{
	"test/suites/connectors": 7, "test/suites/upgrade": 7, "test/suites/fleet": 6, "test/suites/certificates": 8,
	"test/suites/hostileproxy": 4, "bpf": 4,
}

// phaseOf returns the phase of those tests of a package that have no mark and no row.
func phaseOf(dir string) phase {
	for _, p := range places {
		if slices.Contains(plan[p], dir) {
			return p
		}
	}

	if slices.Contains([]string{"test/suites", "test/oracles", "test/hosts"}, path.Dir(dir)) {
		return agents
	}
	return unit
}

// places returns the phases of make test and make test-long in which a test runs. Only kit.Selects gives it two.
func (t test) places() []phase {
	for _, r := range compilersAndLoads {
		if r.dir == t.dir && regexp.MustCompile("^("+r.tests+")$").MatchString(t.name) {
			return []phase{r.phase}
		}
	}

	usual := phaseOf(t.dir)
	switch t.mark {
	case markCore:
		return []phase{core}
	case markExtra:
		return []phase{agents}
	case markLong:
		return []phase{usual.long()}
	case markSelects:
		return []phase{usual, usual.long()}
	}
	return []phase{usual}
}

// startOrder sorts the packages of a phase, so that the slow ones start first.
func startOrder(p phase, dirs []string) {
	slowestFirst := plan[p]
	switch p {
	case core, guards:
		slowestFirst = slices.Concat(plan[core], plan[agents], plan[unit])
	case race, raceConcurrent:
		slowestFirst = plan[unit]
	}

	rank := func(dir string) int {
		if i := slices.Index(slowestFirst, dir); i >= 0 {
			return i
		}
		return len(slowestFirst)
	}
	slices.SortFunc(dirs, func(a, b string) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) })
}
