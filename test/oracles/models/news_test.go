// SPDX-License-Identifier: Apache-2.0

package models

import (
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

func TestMissingNewsIsNoEnd(t *testing.T) {
	kit.SkipIfShort(t, "is slow")
	const early, late = "ended[i]", "on_time"
	two := []string{"NODES=2"}
	three := []string{"NODES=3"}

	runs := []run{
		{name: "two nodes", size: two},
		{name: "three nodes", size: three},
		{name: "WAIT_FOR_ALL", size: three, more: []string{"WAIT_FOR_ALL"}, broke: late},
		{name: "HALF_IS_ENOUGH", size: two, more: []string{"HALF_IS_ENOUGH"}, broke: early},
	}
	for _, fault := range []string{"NO_COMPARISON", "STOPPED_ARE_HEARD", "NO_EXPIRY", "NO_REGROUPING"} {
		runs = append(runs, run{name: fault, size: three, more: []string{fault}, broke: early})
	}
	if *large {
		runs = append(runs, run{name: "four nodes", size: []string{"NODES=4"}})
	}

	for _, r := range runs {
		r.model = "news.pml"
		t.Run(r.name, r.verify)
	}
}
