// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/internal/access/explain"
	"github.com/curfew-proxy/curfew/agent/internal/members/roster"
	"github.com/curfew-proxy/curfew/internal/service/direct"
	"github.com/curfew-proxy/curfew/internal/util/listing"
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
		WayAround:      wayAround,
	})
}

// wayAround is explain.Config.WayAround.
func wayAround(ctx context.Context, s *config.Service) api.WayAround {
	if s.Connectors != nil {
		return api.WayAround{State: api.AroundNotChecked, Text: "not checked: its server is behind a connector"}
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second) // for the host name
	defer cancel()
	server, err := direct.FindServer(ctx, s.Upstream, uint32(os.Geteuid()))
	if err != nil {
		return api.WayAround{State: api.AroundNotChecked, Text: "not checked: " + err.Error()}
	}

	if outside := server.Outside(); len(outside) > 0 {
		return api.WayAround{State: api.AroundOutside, Text: "its server listens at " + listing.FirstFew(outside, ", ") +
			", so other hosts reach it unless a firewall stops them"}
	}
	return api.WayAround{State: api.AroundLoopback,
		Text: "its server listens on loopback only, where the host's own users reach it unless a firewall stops them"}
}
