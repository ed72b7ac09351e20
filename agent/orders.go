// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/internal/order"
	"github.com/curfew-proxy/curfew/agent/session"
)

// setUpOrders makes the part that carries out kills and all other orders.
func (p *proxyProcess) setUpOrders() {
	view := &control.TableView{Table: p.table, Clock: p.clock}
	c := order.Config{
		Table: p.table, Clock: p.clock, Terminator: p.terminator, Describe: view.Connection,
		Recorder: p.audit, RecordRemoval: p.audit.Removed, Count: p.metrics.Order,

		Node: p.initial.Name, Members: p.cluster, AllNodes: p.cluster.AllNodes, Announce: p.cluster.Announce,
		Ask: p.cluster.AskAboutOrder, OfStopped: p.cluster.Leftovers, RemovedMayServe: p.cluster.RemovedMayServe,
		ServedBy: func(node string) []string { return p.fleet.Get().ServedBy(node) },

		Reauthenticate: func() []string { return p.config.Load().Sessions.ReauthenticateAfter() },
		Retention: func() time.Duration { // a reload may have changed the timeout
			return 2 * max(p.initial.Sessions.AbsoluteTimeout, p.config.Load().Sessions.AbsoluteTimeout)
		},
	}
	if p.cluster != nil {
		c.Raise = p.cluster.Raise
	}
	p.orders = order.New(c)
}

// concludeRemoval judges and records the removal of a node, a connector or a token, or a reset.
func (p *sessionParts) concludeRemoval(by api.Caller, change string, res api.KillResult,
	connectors ...string) api.Verdict {
	o := order.Order{Kind: order.Removal, By: by, Removed: res, Connectors: connectors, End: session.End{Message: change}}
	return *p.orders.Do(context.Background(), o).Verdict
}

// judgedCluster implements control.Remover.
type judgedCluster struct {
	comparedCluster
	conclude func(by api.Caller, change string, res api.KillResult, connectors ...string) api.Verdict
}

var _ control.Remover = judgedCluster{}

func (c judgedCluster) Remove(ctx context.Context, req api.ClusterChange, by api.Caller) (api.Verdict, error) {
	res, err := c.Node.Remove(ctx, req)
	if err != nil {
		return api.Verdict{}, err
	}
	// A repeated removal of a connector comes this way, too.
	return c.conclude(by, cluster.DescribeRemoval(req), res, strings.ToLower(req.Remove)), nil
}
