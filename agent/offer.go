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
	o := &catalog.Offer{Address: initial.gateway(), Direct: initial.directAddress(), Settings: r.sharedSettings()}
	o.Groups, o.AnyGroup = r.policy().Groups()
	o.ChoosesProtocols = true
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
		*list = append(*list, catalog.Service{Service: userService(s), Local: s.Local, Connectors: s.Connectors,
			Listen: s.Listen, PlainListen: s.PlainListen, Upstream: s.Upstream, Allow: s.Allow, Rule: ruleHash(s),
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

// sharedSettings returns catalog.Offer.Settings.
func (r *runtimeConfig) sharedSettings() map[string]string {
	sections := func(c *config.Config) map[string]any {
		return map[string]any{"providers": c.Providers, "machines": c.Machines, "admins": c.Admins,
			"sessions": c.Sessions, "limits": c.Limits, "grants": c.Grants}
	}
	hashes, defaults := map[string]string{}, sections(config.Default())
	for name, section := range sections(r.Config) {
		hashes[name] = catalog.Hash(section)
		if hashes[name] == catalog.Hash(defaults[name]) {
			hashes[name] = ""
		}
	}

	// A host without sign-ins is compared only in the sections that it sets. "curfew setup --join" sets this key for
	// the host's own services, which says nothing about the limits of sessions. ruleHash covers its effect.
	fromSetup := config.Default().Sessions
	fromSetup.IdleCounts = config.IdleCountsPerson
	signsIn := len(r.Providers)+len(r.Machines) > 0
	if !signsIn && hashes["sessions"] == catalog.Hash(fromSetup) {
		hashes["sessions"] = ""
	}
	return hashes
}

// ruleHash covers the settings that say who may use a service, and for how long.
func ruleHash(s *config.Service) string {
	rule := config.Service{Protocol: s.Protocol, Allow: s.Allow, Require: s.Require,
		AbsoluteTimeout: s.AbsoluteTimeout, IdleTimeout: s.IdleTimeout, TrustedOrigins: s.TrustedOrigins, Accounts: s.Accounts}
	if s.ProtocolByDefault { // the hash covers what the file says; catalog.Drift compares the protocols in effect
		rule.Protocol = config.ProtocolTCP
	}
	rule.Partition = cmp.Or(s.Partition, config.PartitionAvailable) // the hash of a file must not change with the release
	rule.Connectors = s.Connectors
	rule.Kubernetes = s.Kubernetes
	if s.IdleCounts == config.IdleCountsPerson { // with the other values, the hash must equal that of older releases
		rule.IdleCounts = s.IdleCounts
	}
	if s.OPA != nil { // each node may have an engine of its own
		rule.OPA = &config.OPA{PerRequest: s.OPA.PerRequest}
	}
	return catalog.Hash(rule)
}
