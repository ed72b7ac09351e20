// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/session"
)

// sites translates the web applications for package identity. The gateway's ports are those of the initial
// configuration.
func (r *runtimeConfig) sites(initial *runtimeConfig) (list []identity.Site) {
	var gateway []uint16
	if u, err := url.Parse(initial.URL); err == nil {
		port, _ := strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16) // the configuration was checked
		gateway = append(gateway, uint16(port))
	}
	for _, addr := range initial.Listen {
		gateway = append(gateway, addr.Port())
	}
	for _, s := range r.Services {
		if s.Protocol != config.ProtocolHTTP {
			continue
		}
		var ports []uint16
		if s.PublicPort != 0 {
			ports = append(ports, uint16(s.PublicPort))
		}
		for _, addr := range s.Listen {
			ports = append(ports, addr.Port())
		}
		list = append(list, identity.Site{Service: s.Name, Host: s.Host, Ports: append(ports, gateway...),
			TrustedOrigins: s.TrustedOrigins})
	}
	return list
}

// isApplication reports whether a service is a web application.
func (r *runtimeConfig) isApplication(name string) bool {
	for i := range r.Services {
		if s := &r.Services[i]; s.Name == name {
			return s.Protocol == config.ProtocolHTTP
		}
	}
	return false
}

// rememberingPolicy is a proxy.Policy that also notes the web applications that sessions use. The note comes before
// the request is forwarded.
type rememberingPolicy struct {
	*authz.Authorizer
	table         *session.Table
	isApplication func(service string) bool
}

// Authorize implements proxy.Policy.
func (p rememberingPolicy) Authorize(s session.Session, service string, source netip.AddrPort) (string, error) {
	decision, err := p.Authorizer.Authorize(s, service, source)
	if err == nil && !slices.Contains(s.Applications, service) && p.isApplication(service) {
		p.table.NoteApplication(s.ID, service)
	}
	return decision, err
}

func (p *proxyProcess) proxyPolicy() rememberingPolicy {
	return rememberingPolicy{p.authorizer, p.table, func(name string) bool { return p.config.Load().isApplication(name) }}
}

func (p *proxyProcess) touch(id session.ID) { p.table.Touch(id, p.clock.Boot()) }

func (p *signInParts) endUser(ctx context.Context, who session.Match, end session.End) error {
	_, err := p.revoker.End(ctx, who, end)
	return err
}

func (p *sessionParts) isAdmin(s session.Session, source netip.AddrPort) bool {
	return len(p.authorizer.Roles(s, source)) > 0
}
