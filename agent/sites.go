// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/members/catalog"
	"github.com/curfew-proxy/curfew/agent/session"
)

// portsOf returns the ports that the URLs of a web application can have, and none for other services.
func (r *runtimeConfig) portsOf(s *config.Service) (ports []uint16) {
	if s.Protocol != config.ProtocolHTTP {
		return nil
	}
	if s.PublicPort != 0 {
		ports = append(ports, uint16(s.PublicPort))
	}
	for _, addr := range s.Listen {
		ports = append(ports, addr.Port())
	}
	if u, err := url.Parse(r.URL); err == nil {
		port, _ := strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16) // the configuration was checked
		ports = append(ports, uint16(port))
	}
	for _, addr := range r.Listen {
		ports = append(ports, addr.Port())
	}
	return ports
}

// applicationName returns the name that the catalog has for a web application, and "" for other services.
func (r *runtimeConfig) applicationName(service string) string {
	switch s := r.ServiceOf(service); {
	case s == nil || s.Protocol != config.ProtocolHTTP || s.Kubernetes != nil:
		return ""
	case s.Local:
		return api.ServiceAt(service, r.Name)
	}
	return service
}

// rememberingPolicy is a proxy.Policy that also notes the web applications that sessions use. The note comes before
// the request is forwarded.
type rememberingPolicy struct {
	*authz.Authorizer
	table  *session.Table
	config func() *runtimeConfig
}

// Authorize implements proxy.Policy.
func (p rememberingPolicy) Authorize(s session.Session, service string, source netip.AddrPort) (string, error) {
	decision, err := p.Authorizer.Authorize(s, service, source)
	if name := p.config().applicationName(service); err == nil && name != "" && !slices.Contains(s.Applications, name) {
		p.table.NoteApplication(s.ID, name)
	}
	return decision, err
}

func (p *proxyProcess) proxyPolicy() rememberingPolicy {
	return rememberingPolicy{p.authorizer, p.table, p.config.Load}
}

func (p *proxyProcess) touch(id session.ID) { p.table.Touch(id, p.clock.Boot()) }

func (p *sessionParts) isAdmin(s session.Session, source netip.AddrPort) bool {
	return len(p.authorizer.Roles(s, source)) > 0
}

// accessEnds is identity.Config.AccessEnds.
func (p *proxyProcess) accessEnds(s session.Session, source netip.Addr, service string, limit time.Time) (
	_ []api.AccessEnd, allowed bool) {
	return p.fleet.Get().Ends(catalog.EndsQuery{Session: s, Source: source, Service: service,
		Grants: p.table.GrantsOf(&s.Identity),
		Now:    p.clock.Wall(), Limit: limit, Engine: p.authorizer.EngineEnd, InUse: p.authorizer.SSHLedger().InUse})
}

// notice is identity.Config.Notice.
func (p *proxyProcess) notice(s session.Session, service string) *api.Notice {
	grants := slices.DeleteFunc(p.table.GrantsOf(&s.Identity), func(g session.TimedGrant) bool {
		readers, _, _ := p.readersOfGrant(g.Name)
		return !slices.Contains(readers, service)
	})
	return p.notices.Latest(s.ID, service, grants, p.clock.Wall())
}
