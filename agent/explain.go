// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/internal/explain"
	"github.com/curfew-proxy/curfew/agent/internal/roster"
)

// offerExplanations lets operators and other nodes ask about the rules.
func (p *proxyProcess) offerExplanations(c *control.Config) {
	c.Explainer = control.Explainer{Explain: p.newExplainer().Explain, TryReload: p.tryReload,
		LastCuts: func() *api.ReloadCuts { return p.config.Load().reload.Cuts() }}
}

func (p *proxyProcess) newExplainer() *explain.Explainer {
	return explain.New(explain.Config{
		Fanout: p.fanout, Table: p.table, Clock: p.clock, Authorizer: p.authorizer,
		Service:        func(name string) (*config.Service, string) { return p.config.Load().FindService(name) },
		Services:       func() []api.ServiceInfo { return p.fleet.Get().Services() },
		Admit:          p.cluster.Admit,
		Near:           p.orders.Near,
		Unlisted:       func(id roster.ID) bool { return !p.fleet.Get().HasOffer(id) },
		ConnectorReady: p.hub.Ready,
	})
}
