// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/control"
)

func TestConnectionsOfAllNodes(t *testing.T) {
	var cluster fanouttest.Cluster
	socket, _ := serve(t, &fake{}, func(c *Config) { c.Fanout = cluster.Add("1", "node1") })
	newTest(Config{View: &fake{}, Fanout: cluster.Add("2", "node2")})
	fanout.Raw{Kind: fanout.KindConnections}.Handle(cluster.Add("3", "node3"),
		func(context.Context, roster.ID, []byte) ([]byte, error) { return []byte("{"), nil })
	cluster.Add("4", "node4") // it doesn't know the question

	for want, f := range map[string]struct {
		control.ConnectionFilter
		control.Filter
	}{
		"6: node1/1 node2/1 node1/2": {Filter: control.Filter{Limit: 3}},
		"6: node1/3 node2/3":         {Filter: control.Filter{Limit: 2, Sort: control.SortByTraffic}},
		"2: node1/2 node2/2":         {ConnectionFilter: control.ConnectionFilter{Session: "aaaa1"}},
		"0:":                         {Filter: control.Filter{Text: "nobody"}},
	} {
		res, err := control.NewClient(socket).ClusterConnections(t.Context(), f.ConnectionFilter, f.Filter)
		got := fmt.Sprint(res.Total, ":")
		for _, c := range res.Connections {
			got += fmt.Sprintf(" %s/%d", c.Node, c.ID)
		}
		if err != nil || got != want || res.Missing() != "no response from node3, node4" {
			t.Errorf("%s (%s), %v; want %s", got, res.Missing(), err, want)
		}
	}
}

func TestAnswerAboutConnectionsFits(t *testing.T) {
	var cluster fanouttest.Cluster
	newTest(Config{View: crowded{&fake{}}, Fanout: cluster.Add("2", "node2")})

	answer, err := fanout.Raw{Kind: fanout.KindConnections}.AskOne(t.Context(), cluster.Add("1", "node1"), "2", []byte("{}"))
	var found connectionAnswer
	if err != nil || len(answer) > fanout.MaxAnswer || json.Unmarshal(answer, &found) != nil {
		t.Fatalf("%d bytes: %v", len(answer), err)
	}
	if len(found.Connections) != 2 || found.Total != 3 {
		t.Errorf("%d of %d connections", len(found.Connections), found.Total)
	}
}

// crowded has three connections, of which only two fit into an answer.
type crowded struct{ *fake }

func (crowded) Connections() []api.ConnectionInfo {
	return slices.Repeat([]api.ConnectionInfo{{Subject: strings.Repeat("x", fanout.MaxAnswer/3)}}, 3)
}
