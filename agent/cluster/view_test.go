// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

func TestDisagreement(t *testing.T) {
	long := time.Now().Add(-time.Minute)
	member := func(id string, s roster.State, since time.Time) roster.Member {
		return roster.Member{ID: roster.ID(id), Name: id[:1], State: s, Since: since}
	}
	for name, tt := range map[string]struct {
		members []roster.Member
		alive   []string
		want    []string
	}{
		"both see both":             {[]roster.Member{member("aaaaaaaa1", roster.Alive, long), member("bbbbbbbb1", roster.Suspect, long)}, []string{"bbbbbbbb", "aaaaaaaa"}, nil},
		"only this node sees a":     {[]roster.Member{member("aaaaaaaa1", roster.Alive, long)}, nil, []string{"a"}},
		"only the other sees b":     {[]roster.Member{member("bbbbbbbb1", roster.Down, long)}, []string{"bbbbbbbb"}, []string{"b"}},
		"word of it is on its way":  {[]roster.Member{member("aaaaaaaa1", roster.Alive, time.Now())}, nil, nil},
		"this node has removed one": {nil, []string{"cccccccc"}, []string{"cccccccc"}},
	} {
		if got := disagreement(tt.members, tt.alive); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

func TestWarnings(t *testing.T) {
	authority := api.NodeInfo{ID: "1", Name: "a", State: api.NodeAlive, Role: api.RoleAuthority}
	second := api.NodeInfo{ID: "2", Name: "b", State: api.NodeAlive, Role: api.RoleAuthority}
	with := func(n api.NodeInfo, change func(*api.NodeInfo)) api.NodeInfo { change(&n); return n }
	for want, nodes := range map[string][]api.NodeInfo{
		"":                                  {authority, second},
		"there is only one authority":       {authority, with(second, func(n *api.NodeInfo) { n.Role = api.RoleMember })},
		"no authority node is reachable":    {with(authority, func(n *api.NodeInfo) { n.State = api.NodeDead })},
		"2 nodes are named a: 1, 2":         {authority, with(second, func(n *api.NodeInfo) { n.Name = "a" })},
		"b and this node disagree about: x": {authority, with(second, func(n *api.NodeInfo) { n.Disagrees = []string{"x"} })},
		"the certificate for b is over a week overdue": {authority, with(second, func(n *api.NodeInfo) { n.Overdue = true })},
		"there is only one authority node, and ":       {authority, with(second, func(n *api.NodeInfo) { n.State = api.NodeDead })},
	} {
		got := warnings(api.ClusterInfo{Nodes: nodes}, nil)
		if want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.HasPrefix(got[0], want)) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	if got := warnings(api.ClusterInfo{Nodes: []api.NodeInfo{authority}}, nil); len(got) > 0 {
		t.Errorf("a node alone: %q", got)
	}
}
