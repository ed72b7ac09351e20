// SPDX-License-Identifier: Apache-2.0

//go:build linux

package drill

import (
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestOnlyADisturbedDrillIsRepeated(t *testing.T) {
	good := &api.DrilledStream{Verified: true}
	disturbed := &api.DrilledStream{Error: "the stream is gone", Disturbed: true}

	for name, c := range map[string]struct {
		state          string
		kill, deadline *api.DrilledStream
		isReal         bool
	}{
		"passed":                    {api.DrillPassed, good, good, false},
		"disturbed":                 {api.DrillFailed, good, disturbed, false},
		"silent":                    {api.DrillSilent, nil, nil, true},
		"a problem of the kill":     {api.DrillFailed, good, good, true},
		"late bytes, and disturbed": {api.DrillFailed, &api.DrilledStream{Verified: true, BytesAfterEnd: 8}, disturbed, true},
		"both in one stream":        {api.DrillFailed, good, &api.DrilledStream{Disturbed: true, BytesAfterEnd: 8}, true},
		"a stream that goes on":     {api.DrillFailed, &api.DrilledStream{Error: "it lasts"}, disturbed, true},
		"an open gate":              {api.DrillFailed, &api.DrilledStream{Disturbed: true, GateOpen: true}, nil, true},
	} {
		if got := hasRealFailure(api.DrilledNode{State: c.state, Kill: c.kill, Deadline: c.deadline}); got != c.isReal {
			t.Errorf("%s: %t", name, got)
		}
	}
}
