// SPDX-License-Identifier: Apache-2.0

//go:build linux

package doctor

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/proxy"
)

// connectorsTried is at how many connectors curfew doctor tries a service.
const connectorsTried = 3

// sampleOf returns a service at some of its connectors that are not away, chosen at random. Any other service stands for
// itself.
func (d *Doctor) sampleOf(s config.Service) (list []config.Service) {
	if s.Connectors == nil {
		return []config.Service{s}
	}
	roster := d.Fleet.Connectors()
	for _, i := range rand.Perm(len(roster)) {
		if c := roster[i]; c.AwaySince.IsZero() && c.Labels.Include(s.Connectors) && len(list) < connectorsTried {
			list = append(list, s.At(c.Name))
		}
	}
	return list
}

// connectorChecks returns the checks of the upstreams that connectors reach.
func (d *Doctor) connectorChecks() (checks []check) {
	for _, rule := range d.Settings.Load().Services {
		if rule.Connectors == nil {
			continue
		}
		sample := d.sampleOf(rule)
		if len(sample) == 0 {
			checks = append(checks, check{api.AboutUpstream + rule.Name, "", "compare the labels with: curfew connectors",
				func(context.Context, string) error {
					return errors.New("no connector with matching labels is connected")
				}})
		}
		for _, s := range sample {
			checks = append(checks, check{api.AboutUpstream + s.Name, s.Upstream,
				health.HintConnector, d.tryConnector(servicename.Host(s.Name))})
		}
	}
	return checks
}

func (d *Doctor) tryConnector(name string) func(context.Context, string) error {
	return func(ctx context.Context, upstream string) error {
		conn, _, err := d.Hub.Dial(ctx, proxy.ConnectorDial{Connector: name, Upstream: upstream})
		if err != nil {
			return err
		}
		return conn.Close()
	}
}
