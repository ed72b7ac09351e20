// SPDX-License-Identifier: Apache-2.0

package roster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

func TestNamesakesStayApart(t *testing.T) {
	var c fanouttest.Cluster
	members := c.Add("1111111111", "gw").Members
	c.Add("2222222222", "db")
	c.Add("3333333333", "db")
	c.SetState("2222222222", roster.Stopped)

	var labels []string
	for _, m := range members.All() {
		labels = append(labels, members.Label(m))
	}
	if want := []string{"gw", "db (22222222)", "db (33333333)"}; !slices.Equal(labels, want) {
		t.Errorf("the labels are %q, want %q", labels, want)
	}

	if got := roster.IDs(members.Named("DB")); !slices.Equal(got, []string{"2222222222", "3333333333"}) {
		t.Errorf("the name means %v", got)
	}
	if got := roster.IDs(members.Reachable()); !slices.Equal(got, []string{"3333333333"}) {
		t.Errorf("the reachable members are %v", got)
	}
}

func TestAnAgentWithoutAClusterHasARosterOfOne(t *testing.T) {
	members := roster.New(roster.Config{Self: "1", Name: "gw"})

	alone := slices.Equal(members.All(), []roster.Member{members.Self()}) && len(members.Others()) == 0
	if !alone || members.OwnRemoval() != nil || len(members.RemovedSince(time.Time{})) > 0 {
		t.Errorf("the roster has %+v", members.All())
	}
}
