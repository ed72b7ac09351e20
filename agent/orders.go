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
		RecordRevocation: p.audit.Revoked, ReviewGrants: p.reviewGrants,

		Fanout: p.fanout, Members: p.cluster, AllNodes: p.cluster.AllNodes, Announce: p.cluster.Announce,
		OfStopped:       p.cluster.ByID().Leftovers,
		RemovedMayServe: p.cluster.RemovedMayServe,
		InHurry:         func() bool { return p.drained.Load() || p.handover.HoldsRequests() },
		SecondCluster:   p.cluster.SecondCluster,
		OfRemoved:       func() map[string][]byte { return p.cluster.LeftoversOfRemoved("") },
		Catalog:         func() order.Catalog { return p.fleet.Get() },
		Logins:          p.logins,
		ProtocolOf: func(key string) string {
			if s := p.config.Load().ServiceOf(key); s != nil {
				return userService(s).Protocol
			}
			return ""
		},
		HasConnector: func(name string) bool {
			_, known := p.hub.Labels(name)
			return known
		},

		Reauthenticate: func() []string { return p.config.Load().Sessions.ReauthenticateAfter() },
		Retention: func() time.Duration { // a reload may have changed the timeout
			return 2 * max(p.initial.Sessions.AbsoluteTimeout, p.config.Load().Sessions.AbsoluteTimeout)
		},
	}
	if p.cluster != nil {
		c.Raise = p.cluster.Enforce
	}
	p.orders = order.New(c)
}

// concludeRemoval judges and records the removal of a node, a connector or a token, or a reset.
func (p *sessionParts) concludeRemoval(o order.Order) api.KillResult {
	o.Kind = order.Removal
	if len(api.UnsettledNodes(o.Removed.Nodes)) > 0 {
		o.Request.Timeout = 0 // they have had that time
	}
	return p.orders.Do(context.Background(), o).KillResult
}

// judgedCluster implements control.Remover.
type judgedCluster struct {
	comparedCluster
	conclude func(order.Order) api.KillResult
}

var _ control.Remover = judgedCluster{}

func (c judgedCluster) Remove(ctx context.Context, req api.ClusterChange, by api.Caller) (api.KillResult, error) {
	res, err := c.Node.Remove(ctx, req)
	if err != nil {
		return api.KillResult{}, err
	}

	return c.conclude(order.Order{
		By: by, End: session.End{Message: cluster.DescribeRemoval(req)}, Removed: res,
		Request:        api.KillRequest{Timeout: req.Timeout},
		Leftovers:      c.LeftoversOfRemoved(req.Remove),
		Connector:      strings.ToLower(req.Remove), // a repeated removal of a connector comes this way, too
		GoneConnectors: req.Reset,
	}), nil
}
