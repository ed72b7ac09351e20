// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/servicename"
	"github.com/curfew-proxy/curfew/proxy"
)

const hintConnector = "check the server, and that the connector allows this address"

// connectorsTried is at how many connectors curfew doctor tries a service.
const connectorsTried = 3

// sampleOf returns a service at some of its connectors that are not away, chosen at random. Any other service stands for
// itself.
func (p *sessionParts) sampleOf(s config.Service) (list []config.Service) {
	if s.Connectors == nil {
		return []config.Service{s}
	}
	roster := *p.fleet.connectors.Load()
	for _, i := range rand.Perm(len(roster)) {
		if c := roster[i]; c.AwaySince.IsZero() && c.Labels.Include(s.Connectors) && len(list) < connectorsTried {
			list = append(list, s.At(c.Name))
		}
	}
	return list
}

// connectorChecks returns the checks of the upstreams that connectors reach.
func (p *proxyProcess) connectorChecks() (checks []check) {
	for _, rule := range p.config.Load().Services {
		if rule.Connectors == nil {
			continue
		}
		sample := p.sampleOf(rule)
		if len(sample) == 0 {
			checks = append(checks, check{api.AboutUpstream + rule.Name, "", "compare the labels with: curfew connectors",
				func(context.Context, string) error { return errors.New("no connector with its labels is connected") }})
		}
		for _, s := range sample {
			checks = append(checks, check{api.AboutUpstream + s.Name, s.Upstream,
				hintConnector, p.tryConnector(servicename.Host(s.Name))})
		}
	}
	return checks
}

func (p *sessionParts) tryConnector(name string) func(context.Context, string) error {
	return func(ctx context.Context, upstream string) error {
		conn, _, err := p.hub.Dial(ctx, proxy.ConnectorDial{Connector: name, Upstream: upstream})
		if err != nil {
			return err
		}
		return conn.Close()
	}
}
