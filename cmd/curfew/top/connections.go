// SPDX-License-Identifier: Apache-2.0

package top

import (
	"cmp"
	"context"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/text"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// connectionID identifies a connection in a cluster.
type connectionID struct {
	node string
	id   uint64
}

// selectedConnection returns the connection under the cursor, or nil.
func (m *model) selectedConnection() *api.NodeConnection {
	if m.page != pageConnections || m.cursor >= len(m.connections) {
		return nil
	}
	return &m.connections[m.cursor]
}

func (m *model) connectionTable() *table {
	t := &table{width: m.width, total: m.total, empty: "no one is connected", columns: []column{{"WHO", 20},
		{"SERVICE", 16}, {"IN", 11}, {"OUT", 11}, {"TOTAL", 10}, {"OPENED", 8}, {"ACTIVE", 8}, {"FROM", 0}}}
	const nodeColumn = 2
	inCluster := len(m.cluster.Nodes) > 1
	if inCluster && m.missing != "" {
		t.empty = "no one is connected to the nodes that responded"
	}
	if inCluster {
		t.columns = slices.Insert(t.columns, nodeColumn, column{"NODE", 12})
	}
	names := cli.Namesakes{}
	for _, c := range m.connections {
		names.AddConnection(c.ConnectionInfo)
	}
	for _, c := range m.connections {
		who := names.User(c.ConnectionInfo)
		if who != cmp.Or(c.User, c.Subject) {
			t.widenFor(who)
		}
		r := m.connectionRates.perSecond[connectionID{c.Node, c.ID}]
		cells := []string{who, c.Service, rate(r.in), rate(r.out),
			display.Bytes(c.BytesFromClient + c.BytesFromUpstream), display.Ago(c.Opened), text.Activity(c.KnownActivity()),
			c.Source.String()}
		if inCluster {
			cells = slices.Insert(cells, nodeColumn, c.Node)
		}
		t.add(plain, cells...)
	}
	return t
}

// findConnections adds the connections of all nodes to a snapshot.
func (s *snapshot) findConnections(ctx context.Context, agent Agent, f control.Filter) error {
	res, err := agent.ClusterConnections(ctx, control.ConnectionFilter{}, f)
	s.connections = res.Connections
	s.total = res.Total
	s.missing = res.Missing()
	return err
}
