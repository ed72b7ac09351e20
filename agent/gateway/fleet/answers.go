// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"net/netip"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/gateway/succession"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/internal/session"
)

// This file answers the questions of the parts below this package, which can't import the catalog.

// ID implements identity.Cluster.
func (f *Fleet) ID() string {
	if f.cfg.Node == nil {
		return ""
	}
	return f.cfg.Certificates.Node.Cluster()
}

// CatalogFor implements identity.Cluster.
func (f *Fleet) CatalogFor(s session.Session, source netip.AddrPort) api.Catalog {
	c := f.Get().For(s, source.Addr(), f.cfg.Clock.Wall(), f.cfg.Table.GrantsOf(&s.Identity)...)
	c.Cluster = f.ID()
	return c
}

// CatalogWithClosed implements identity.Cluster.
func (f *Fleet) CatalogWithClosed(s session.Session, source netip.AddrPort) api.Catalog {
	c := f.Get().WithClosed(s, source.Addr(), f.cfg.Clock.Wall(), f.cfg.Table.GrantsOf(&s.Identity)...)
	c.Cluster = f.ID()
	return c
}

// Gateways implements identity.Cluster.
func (f *Fleet) Gateways() []api.CatalogNode { return f.Get().Gateways() }

// Sites implements identity.Cluster.
func (f *Fleet) Sites() (list []identity.Site) {
	for _, s := range f.Get().Sites() {
		list = append(list, identity.Site(s))
	}
	return list
}

// Confirmation implements identity.Cluster.
func (f *Fleet) Confirmation(s *session.Session) (left time.Duration, overdue bool) {
	r := f.Get().Revalidation(s.Origin.Node, s.Identity.Issuer)
	age, known := f.cfg.Table.Unconfirmed(s)
	if !known || r.Timeout() == 0 {
		return 0, false
	}
	return max(r.Timeout()-age, time.Millisecond), age > r.OverdueAfter()
}

// IsConnector implements cluster.Catalog.
func (f *Fleet) IsConnector(name string) bool {
	known, _ := f.Get().FindConnector(name, "")
	return known
}

// TakesConnectors implements cluster.Catalog.
func (f *Fleet) TakesConnectors() bool { return len(f.Get().Hubs()) > 0 }

// Authorities implements identity.Cluster.
func (f *Fleet) Authorities() []byte { return f.cfg.Certificates.Gateway.Authorities() }

// Endorsements implements identity.Cluster.
func (f *Fleet) Endorsements() []string { return f.Succession.Endorsements() }

// GrantEnd implements identity.Cluster.
func (f *Fleet) GrantEnd(s session.Session, source netip.Addr, service string, limit time.Time) *api.AccessEnd {
	return f.Get().GrantEnd(catalog.EndsQuery{Session: s, Source: source, Service: service,
		Grants: f.cfg.Table.GrantsOf(&s.Identity), Now: f.cfg.Clock.Wall(), Limit: limit})
}

// Services returns those of all members.
func (f *Fleet) Services() []api.ServiceInfo { return f.Get().Services() }

// OfferedGrants implements grants.Cluster.
func (f *Fleet) OfferedGrants() []api.GrantNeed { return f.Get().OfferedGrants() }

// ReadersOf implements grants.Cluster.
func (f *Fleet) ReadersOf(grant string) (all, ssh, clusters []string) {
	return f.Get().ReadersOf(grant)
}

// Waiting implements grants.Cluster.
func (f *Fleet) Waiting() error { return f.cfg.Node.Waiting() }

// Shown implements succession.Member.
func (f *Fleet) Shown() succession.Gateway { return f.cfg.Certificates.Shown() }

// HasNode implements server.Places, as the following two methods do.
func (f *Fleet) HasNode(name string) bool { return f.Get().Has(name) }

func (f *Fleet) SharesName(node, service string) bool { return f.Get().SharesName(node, service) }

func (f *Fleet) FindConnector(name, service string) (known, served bool) {
	return f.Get().FindConnector(name, service)
}
