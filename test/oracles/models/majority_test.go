// SPDX-License-Identifier: Apache-2.0

package models

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestOnlyOneSideOfAPartitionServes(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	for _, r := range []run{
		{name: "two nodes", size: []string{"NODES=2"}},
		{name: "three nodes", size: []string{"NODES=3"}},
		{name: "four nodes", size: []string{"NODES=4"}},
		{name: "stopped nodes don't count", size: []string{"NODES=3", "STOPPED_DO_NOT_COUNT"}, broke: "one_side_serves"},
		{name: "half is enough", size: []string{"NODES=4", "HALF_IS_ENOUGH"}, broke: "one_side_serves"},
		{name: "a stopped node counts at two", size: []string{"NODES=2", "STOPPED_COUNT_AT_TWO"}, broke: "survivor_serves"},
	} {
		r.model = "majority.pml"
		t.Run(r.name, r.verify)
	}
}
