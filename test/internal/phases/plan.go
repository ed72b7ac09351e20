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
// deadline. test/scripts/test.sh starts them.
type phase string

// The phases of make test.
const (
	tools  phase = "tools"  // tests that run a compiler or npm
	unit   phase = "unit"   // the default for packages that are no suite; CI adds the race detector
	agents phase = "agents" // the default for the suites under test/
)

// The phases of make test-long.
const (
	longTools  phase = "long-tools" // also models and simulations
	loads      phase = "loads"      // tests that take all processors
	longAgents phase = "long-agents"
)

var phases = []phase{tools, unit, agents, longTools, loads, longAgents}

// A row puts tests of a package into a phase.
type row struct {
	phase phase
	dir   string
	tests string // a pattern as for go test -run, in which names must match whole; or rest
}

// rest stands for all tests of a package that no other row names. So each test is in some phase.
const rest = ""

// plan has the exceptions from the default phases. The packages of a phase start in this order, so the slowest are
// first. If you move a test into make test, also move its programs in test/scripts/setup.sh.
var plan = []row{
	{tools, "test/internal/harness", rest},
	{tools, "test/compat", "TestListsOnlyGrow"},
	{tools, "cmd/curfew", "Test(BuildSetsTheVersion|GoBuildAndPackagesHaveOneVersion)"},
	{tools, "test/house", rest},
	{tools, "test/bench", rest},
	{tools, "test/mutants", rest},
	{tools, "test/scripts", rest},

	{unit, "proxy", rest},
	{unit, "agent/replication", rest},
	{unit, "cmd/client", rest},
	{unit, "cmd/curfew", rest},
	{unit, "agent/gateway", rest},
	{unit, "gossip/mesh", rest},
	{unit, "gossip", rest},
	{unit, "gossip/pki", rest},
	{unit, "test/kit", rest},

	{agents, "test/cluster", rest},
	{agents, "test/databases", "TestDatabases/.*/(SameAnswers|Kill)"},
	{agents, "test/databases", "TestAccounts/.*/(PersonIsNamed|KillCancels)"},
	{agents, "test/signin", rest},
	{agents, "test/zero", rest},
	{agents, "test/hostile", rest},
	{agents, "test/e2e", rest},
	{agents, "test/web", rest},
	{agents, "test/connectors", rest},
	{agents, "test/upgrade", rest},
	{agents, "test/dashboard", "Test(Administrators|DashboardInAnEmergency)"},
	{agents, "test/fleet", rest},
	{agents, "test/grants", "Test(Office|KernelEndsAGrantWithoutTheAgent)"},
	{agents, "test/tunnels", rest},
	{agents, "test/saml", rest},
	{agents, "test/certificates", rest},
	{agents, "test/catalog", rest},
	{agents, "bpf", rest},
	{agents, "test/demo", rest},
	{agents, "test/explain", "Test(QuestionsOfAnOfficer|TypoInARule|WaysAroundCurfew)"},
	{agents, "test/balancer", rest},
	{agents, "test/compat", "Test(Stored.*|EachReleaseHasASample)"},
	{agents, "proxy", "TestIdleMemory"}, // the race detector would spoil the measurement

	{longTools, "test/internal/opa", rest},
	{longTools, "test/sim", rest},
	{longTools, "test/compat", "Test(ListsHaveAllOfEachRelease|APIDiff)"},
	{longTools, "test/ontime", "TestSimulation"},
	{longTools, "test/model", rest},
	// These are large. Smaller tests run the same code under the race detector.
	{longTools, "agent/cluster", "TestRemovalReachesAllOfALargeCluster"},
	{longTools, "gossip", "TestFifty"},
	{longTools, "agent/session", "TestMergeLaws"},
	{longTools, "agent/store", "TestDamagedFile"},
	{longTools, "agent/audit/trail", "TestDefaultsHoldAYear|TestAdvisedSizeHoldsAnExactYear"},
	{longTools, "test/internal/harness", "TestBuildNPMPackagesOfLongTests"},

	{loads, "test/upgrade", "Test.*UpgradesUnderLoad"},

	{longAgents, "test/databases", rest},
	{longAgents, "test/web", "Test(Morning.*|KeysInAFrameAreActivity|.*ServiceWorker.*)"},
	{longAgents, "test/compat", rest},
	{longAgents, "test/tunnels", "Test(SameAsADirectConnection|ConnectionsOutliveAPause|IdleWithRealPrograms)"},
	{longAgents, "test/tunnels", "TestSilentTunnelEndsBehindANewNAT"},
	{longAgents, "test/tunnels", "TestRealAddresses"},
	{longAgents, "test/tunnels", "Test(FailedSSHLoginsLockNobodyOut|UsersLearnWhyAConnectionHasEnded)"},
	{longAgents, "test/tunnels", "TestQuietTunnelsOutliveAMiddleboxsIdleTimeout"}, // these two need an old release
	{longAgents, "test/connectors", "TestQuietConnectionsAndSparesOutliveAMiddleboxsIdleTimeout"},
	{longAgents, "test/connectors", "Test(AMemberThatStopsCancelsStatements|.*PowerCut.*Middlebox.*)"},
	{longAgents, "test/ontime", rest},
	{longAgents, "test/soak", rest},
	{longAgents, "test/signin", "Test(ProvidersWithTheirDefaults|GlewlwydSignsInAgain|StolenLaptop|TokensAreWiped|Outage)"},
	{longAgents, "test/clients", rest},
	{longAgents, "test/life", rest},
	{longAgents, "test/orders", rest},
	{longAgents, "test/verdict", rest},
	{longAgents, "test/cluster", "Test(KillsWhenTheReserve.*|KillPassesOverASilentStrictNode|MinorityRestarts)"},
	{longAgents, "test/cluster", "Test(GuideOnALostNode|SecretReplacesEachNode|SecretFormsOnlyOneCluster)"},
	{longAgents, "test/cluster", "Test(ClockStepOutlivesRestartsAndUpgrades|SurvivorOutlivesItsProxyProcess)"},
	{longAgents, "test/dashboard", rest},
	{longAgents, "test/requests", rest},
	{longAgents, "test/explain", rest},
	{longAgents, "test/grants", rest},
	{longAgents, "test/opa", rest},
	{longAgents, "test/certificates", "TestCertbotRecipe"},
}

// onOneProcessor has the unit tests that simulate whole clusters. Go's race detector can crash if two threads fire
// timers of one synctest bubble at the same moment (go.dev/issue/78156). It still finds races on one processor.
var onOneProcessor = []string{"gossip", "agent/replication", "agent/cluster"}

// mostlyWaiting has the suites of make test that use less than half a processor, and how many tests each runs at a time.
var mostlyWaiting = map[string]int{
	"test/connectors": 7, "test/upgrade": 7, "test/fleet": 6, "test/certificates": 8,
	"test/hostile": 4, "bpf": 4,
}

// flagsFor returns the flags that make the test program of a package run the tests of a phase, and whether it has any.
func flagsFor(p phase, dir string) (flags []string, hasTests bool) {
	phaseOfRest := unit
	if path.Dir(dir) == "test" {
		phaseOfRest = agents
	}

	var own, others []string
	for _, r := range plan {
		switch {
		case r.dir != dir:
		case r.tests == rest:
			phaseOfRest = r.phase
		case r.phase == p:
			own = append(own, r.pattern())
		default:
			others = append(others, r.pattern())
		}
	}

	if p == phaseOfRest {
		return []string{"-test.skip=" + strings.Join(others, "|")}, true
	}
	return []string{"-test.run=" + strings.Join(own, "|")}, len(own) > 0
}

func (r row) pattern() string { return "^" + strings.ReplaceAll(r.tests, "/", "$/^") + "$" }

// packagesOf returns those of dirs that have tests in a phase, in the order in which they should start.
func packagesOf(p phase, dirs []string) (chosen []string) {
	for _, dir := range dirs {
		if _, hasTests := flagsFor(p, dir); hasTests {
			chosen = append(chosen, dir)
		}
	}

	rank := func(dir string) int {
		if i := slices.IndexFunc(plan, func(r row) bool { return r.phase == p && r.dir == dir }); i >= 0 {
			return i
		}
		return len(plan)
	}
	slices.SortStableFunc(chosen, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return chosen
}
