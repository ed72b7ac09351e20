// SPDX-License-Identifier: Apache-2.0

//go:build linux

package fleet

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
)

// offerOf translates the configuration for package catalog. The addresses are those of the initial configuration.
func offerOf(r *settings.Proxy, initial *settings.Proxy) *catalog.Offer {
	o := &catalog.Offer{Address: initial.Gateway(), Direct: initial.DirectAddress()}
	o.SettingsInEffect = sharedSettings(r.Config)
	o.Settings = o.SettingsInEffect
	o.Groups, o.AnyGroup = authz.PolicyOf(r).Groups()
	o.AdmittingGroups = authz.PolicyOf(r).AdmittingGroups()
	o.ForbidKeepActive = r.Sessions.ForbidKeepActive
	for _, p := range r.Providers {
		o.Providers = append(o.Providers, catalog.Provider{Name: p.Name, Issuer: p.Issuer,
			Every: api.Seconds(p.Revalidate.Every), Grace: api.Seconds(p.Revalidate.Grace)})
	}
	for _, g := range r.Grants {
		o.Grants = append(o.Grants, catalog.Grant{Name: g.Name, OnlyRoot: g.Give == "" && g.Take == ""})
	}
	for _, m := range r.SignInMachines() {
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

		*list = append(*list, catalog.Service{Service: settings.Describe(s), Local: s.Local, Connectors: s.Connectors,
			Listen: s.Listen, PlainListen: s.PlainListen, Upstream: s.Upstream, Allow: s.Allow, Rule: ruleHash(*s),
			Ports: portsOf(initial, s), TrustedOrigins: s.TrustedOrigins, ReplicaGroup: s.ReplicaGroup,
			AccountRules: authz.AccountRulesOf(s), Authority: r.Authorities[s.Key()], Processes: s.TracksHere(),
			ProcessesOnConnectors: s.TracksOnConnectors(), PassGroups: s.PassGroups})
	}
	return o
}

// portsOf returns the ports that the URLs of a web application can have, and none for other services.
func portsOf(r *settings.Proxy, s *config.Service) (ports []uint16) {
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
