// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// recordRefusal is identity.Config.ServiceRefused.
func (p *proxyProcess) recordRefusal(s session.Session, requested string, source netip.AddrPort, why error) {
	check := identity.RefusalCheck{Services: p.fleet.Get().Services(), Catalog: p.fleet.CatalogFor(s, source).Services}
	check.OwnRules = func(requested string) error {
		service, name := p.config.Load().FindService(requested)
		if service == nil {
			return nil
		}
		return p.authorizer.CheckRules(s, name, source)
	}

	name, why := check.Confirm(requested, why)
	if why != nil {
		p.audit.Refused(proxy.Refused{Service: name, Source: source, Session: &s, Reason: session.ReasonOf(why), Err: why})
	}
}

// recordRefusedRequest is authz.AuthorizerConfig.RequestRefused.
func (p *proxyProcess) recordRefusedRequest(r *authz.OpenRequest, s session.Session, decision string, why error) {
	if session.ReasonOf(why) == session.ReasonGrantRevoked {
		p.orders.RequestRevoked(r, &s)
	}
	p.audit.RequestRefused(proxy.Refused{Service: r.Service, Source: r.Source, Session: &s,
		Reason: session.ReasonOf(why), Err: why, Decision: decision}, r.Method, r.Path)
}
