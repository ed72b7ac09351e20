// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/internal/members/catalog"
)

// offer translates the configuration for package catalog. The addresses are those of the initial configuration.
func (r *runtimeConfig) offer(initial *runtimeConfig) *catalog.Offer {
	o := &catalog.Offer{Address: initial.gateway(), Direct: initial.directAddress()}
	o.Settings = previousSettings(r.Config)
	o.SettingsInEffect = sharedSettings(r.Config)
	o.Groups, o.AnyGroup = r.policy().Groups()
	o.ForbidKeepActive = r.Sessions.ForbidKeepActive
	for _, p := range r.Providers {
		o.Providers = append(o.Providers, catalog.Provider{Name: p.Name, Issuer: p.Issuer,
			Every: api.Seconds(p.Revalidate.Every), Grace: api.Seconds(p.Revalidate.Grace)})
	}
	for _, g := range r.Grants {
		o.Grants = append(o.Grants, catalog.Grant{Name: g.Name, OnlyRoot: g.Give == "" && g.Take == ""})
	}
	for _, m := range r.Machines {
		o.Machines = append(o.Machines, m.Name)
		if !slices.ContainsFunc(o.MachineIssuers, func(p catalog.Provider) bool { return p.Issuer == m.Issuer }) {
			o.MachineIssuers = append(o.MachineIssuers, catalog.Provider{Name: m.Name, Issuer: m.Issuer})
		}
	}
	for i := range r.Services {
		s := &r.Services[i]
		list := &o.Services
		if s.Connectors != nil {
			list = &o.ForConnectors
		}

		rule := previousRule(*s)
		inEffect := ruleHash(*s)
		if inEffect == rule {
			inEffect = ""
		}
		*list = append(*list, catalog.Service{Service: userService(s), Local: s.Local, Connectors: s.Connectors,
			Listen: s.Listen, PlainListen: s.PlainListen, Upstream: s.Upstream, Allow: s.Allow,
			Rule: rule, RuleInEffect: inEffect,
			Ports: initial.portsOf(s), TrustedOrigins: s.TrustedOrigins, ReplicaGroup: s.ReplicaGroup,
			AccountRules: accountRules(s), Authority: r.authorityOf(s), Processes: s.Processes != ""})
	}
	return o
}

// authorityOf returns the fingerprint of a service's authority, or "".
func (r *runtimeConfig) authorityOf(s *config.Service) string {
	if r.ServiceOf(s.Name) == nil { // no namesake, so the settings can be those of an earlier release
		return cmp.Or(r.Authorities[s.Key()], r.Authorities[s.Name])
	}
	return r.Authorities[s.Key()]
}

// directAddress returns the host:port at which clients reach this node and no other, or "" without a cluster.
func (r *runtimeConfig) directAddress() string {
	host, _, err := net.SplitHostPort(r.Cluster.Advertise)
	if err != nil {
		return ""
	}
	for _, a := range r.Listen {
		switch {
		case a.Addr().IsUnspecified():
			return net.JoinHostPort(host, strconv.Itoa(int(a.Port())))
		case !a.Addr().IsLoopback() && !a.Addr().IsLinkLocalUnicast():
			return a.String()
		}
	}
	return r.Listen[0].String()
}
