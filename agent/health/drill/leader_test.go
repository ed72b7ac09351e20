// SPDX-License-Identifier: Apache-2.0

//go:build linux

package drill

import (
	"context"
	"errors"
	"maps"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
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

// The drill's kill also names missing members, but it cannot know who has missed a question.
func TestDrillHasARowForEachMember(t *testing.T) {
	var cluster fanouttest.Cluster
	want := map[roster.ID]string{"0": api.DrillPassed, "1": api.DrillPassed, "2": api.DrillStopped, "3": api.DrillSilent,
		"4": api.DrillSilent}

	var f *fanout.Fanout
	for _, id := range []roster.ID{"3", "2", "1", "0"} { // all have one name
		f = cluster.Add(id, "db")
		askToDrill.Handle(f, func(context.Context, roster.ID, question) (api.DrilledStream, error) {
			return api.DrilledStream{}, nil
		})
	}
	cluster.SetState("2", roster.Stopped)
	cluster.SetError("3", errors.New("no route"))
	cluster.Add("4", "db")

	r := &run{Leader: &Leader{Fanout: f, self: f.Members.Self()}, nodes: map[roster.ID]*api.DrilledNode{}}
	r.collect(t.Context(), question{}, 0)

	got := map[roster.ID]string{}
	for _, node := range r.list() {
		got[roster.ID(node.ID)] = node.State
	}
	if !maps.Equal(got, want) {
		t.Errorf("the states are %v, want %v", got, want)
	}
}
