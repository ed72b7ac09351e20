// SPDX-License-Identifier: Apache-2.0

package models

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Sizes of members.pml. STOPPING and REMOVABLE are sets of nodes, as bits.
var (
	threeMembers   = []string{"NODES=3", "FIRST=3", "STOPPING=6", "REMOVABLE=7"}
	oneJoins       = []string{"NODES=4", "FIRST=3", "STOPPING=4", "REMOVABLE=3"}
	twoStop        = []string{"NODES=4", "FIRST=3", "STOPPING=6", "REMOVABLE=7"}
	oneOfFiveJoins = []string{"NODES=5", "FIRST=4", "STOPPING=8", "REMOVABLE=0"}
	twoOfFive      = []string{"NODES=5", "FIRST=5", "STOPPING=24", "REMOVABLE=2"}
)

func TestOrdersPassOverStoppedMembers(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	runs := []run{{name: "two stop", size: threeMembers}, {name: "one stops, and one joins", size: oneJoins}}
	if *large {
		runs = append(runs, run{name: "two stop, and one joins", size: twoStop},
			run{name: "two of five stop", size: twoOfFive})
	}
	for fault, size := range map[string][]string{
		"PROMISE_NOT_STORED": threeMembers, "NO_MAJORITY": threeMembers, "CHECK_BEFORE_STORE": threeMembers,
		"COMPARE_BEFORE_ANNOUNCE": threeMembers, "REMOVED_COUNT_AS_COMPARED": threeMembers,
		"MAJORITY_OF_TODAY": oneJoins, "JOIN_AT_ANY_NODE": oneJoins, "PROMISE_NAMES_NOBODY": oneOfFiveJoins,
		"REPLACEMENT_IGNORES_PROMISE": threeMembers,
	} {
		runs = append(runs, run{name: fault, size: size, more: []string{fault}, broke: afterExit})
	}
	for _, r := range runs {
		r.model = "members.pml"
		t.Run(r.name, r.verify)
	}
}

func TestOrdersPassOverSilentMembers(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	reload, replaced := []string{"NODES=2", "OLD=3", "NEW=0"}, []string{"NODES=3", "OLD=3", "NEW=6"}
	runs := []run{{name: "no longer strict", size: reload}, {name: "a node is replaced", size: replaced}}
	if *large {
		runs = append(runs, run{name: "two join", size: []string{"NODES=4", "OLD=3", "NEW=15"}})
	}
	for _, fault := range []string{"TERMS_NOT_STORED", "ONE_WITNESS", "TESTIFY_BEFORE_STORE", "GRANT_WITHOUT_COMPARISON",
		"OLD_TERMS_DROPPED", "REPLACEMENT_ASSUMES_GRANTS"} {
		runs = append(runs, run{name: fault, size: reload, more: []string{fault}, broke: afterExit})
	}
	for _, r := range runs {
		r.model = "lease.pml"
		t.Run(r.name, r.verify)
	}
}

func TestDefaultFollowsTheSizeOfTheCluster(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	size := []string{"NODES=2", "OLD=3", "NEW=0", "FROM_TWO"}
	for _, r := range []run{
		{name: "two, three and two again"},
		{name: "available as soon as the third is removed", more: []string{"AVAILABLE_AT_REMOVAL"}, broke: afterExit},
		{name: "strict in a cluster of two", more: []string{"STRICT_AT_TWO"}, broke: "survivor_serves"},
	} {
		r.model, r.size = "lease.pml", size
		t.Run(r.name, r.verify)
	}
}
