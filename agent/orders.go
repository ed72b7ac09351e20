// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"time"

	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/internal/order"
)

// setUpOrders makes the part that carries out kills and all other orders.
func (p *proxyProcess) setUpOrders() {
	view := &control.TableView{Table: p.table, Clock: p.clock}
	c := order.Config{
		Table: p.table, Clock: p.clock, Terminator: p.terminator, Describe: view.Connection,
		Recorder: p.audit, Count: p.metrics.Order,

		Node: p.initial.Name, Members: p.cluster, AllNodes: p.cluster.AllNodes, Announce: p.cluster.Announce,
		Ask:      p.cluster.AskAboutOrder,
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
