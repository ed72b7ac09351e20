// SPDX-License-Identifier: Apache-2.0

// Package catalog combines the offers of all nodes to show which services the cluster has, where users sign in, and
// which settings differ. Package cluster carries the offers. The catalog never grants access; the node that serves a
// connection makes that decision.
package catalog

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Member is a node of the cluster.
type Member struct {
	ID, Name  string
	Reachable bool
	*Offer    // nil until a new member has published it
}

// Catalog is the cluster at one moment. It is immutable, and safe for concurrent use.
type Catalog struct {
	byID    map[string]*Member
	members []*Member // those with an offer: this node, the reachable ones, and then the others
	entries []entry   // by name
	rules   rules
	// namesakes has the members of each name, in lower case: at most one for a host, and first the one in members.
	namesakes map[string][]*Member
	serverIDs map[replica]string // see api.CatalogService.Server

	connectors map[string][]sighting // by name, in the order of the members
	hubs       []dialout.Member
	hostNames  map[string]bool // the TLS server names that no connector may get
}

// entry is a service under the name that people use.
type entry struct {
	name     string
	replicas []replica // in the order of the members
	// ambiguous means that the name has that of a node, and several hosts have this name. Users do not get it.
	ambiguous bool
	// absent has the services that lead to another server, at members that are off or do not know the connector.
	absent []replica
}

type replica struct {
	*Service
	member    *Member
	connector *Connector // or nil
}

// newCatalog reuses the compiled rules of an earlier catalog. The first member is this node.
func newCatalog(members []Member, earlier rules) *Catalog {
	c := &Catalog{byID: map[string]*Member{}, rules: rules{}, namesakes: map[string][]*Member{}}
	for _, reachable := range []bool{true, false} {
		for _, m := range members {
			c.byID[m.ID] = &m
			if m.Reachable == reachable && m.Offer != nil && hostName().MatchString(m.Name) {
				c.add(&m)
			}
		}
	}
	c.addConnectors()
	c.identifyServers()
	c.entries = c.makeEntries()
	c.addAbsentServers()
	for _, m := range c.members {
		for _, s := range slices.Concat(m.Services, m.ForConnectors) {
			c.rules.add(&s, earlier)
		}
	}
	return c
}

func (c *Catalog) makeEntries() (list []entry) {
	holders, local := map[string]int{}, map[string]int{}
	for _, m := range slices.Concat(slices.Collect(maps.Values(c.namesakes))...) {
		for _, s := range m.Services {
			holders[s.Name]++
			if s.Local {
				local[s.Name]++
			}
		}
	}
	byName, ambiguous := map[string][]replica{}, map[string]bool{}
	for _, m := range c.members {
		for i, s := range m.Services {
			// A shell on one host is no replica of a shell on another, unless the operator says so.
			shellOnHost := s.Protocol == config.ProtocolSSH && servicename.IsLoopback(s.Upstream)
			ownShell := shellOnHost && s.ReplicaGroup == "" && holders[s.Name] > 1
			// At a host with a local db, a plain db means that one. So the name cannot also stand for the gateway's.
			amongLocal := s.Host == "" && local[s.Name] > 0 && holders[s.Name] == local[s.Name]+1
			name := s.Name
			if s.Local || ownShell || amongLocal {
				name = api.ServiceAt(s.Name, m.Name)
				ambiguous[name] = len(c.namesakes[strings.ToLower(m.Name)]) > 1
			}
			byName[name] = append(byName[name], replica{&m.Services[i], m, nil})
		}
	}
	c.addConnectorServices(byName, ambiguous)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, entry{name: name, replicas: byName[name], ambiguous: ambiguous[name]})
	}
	return list
}

// Self returns this node.
func (c *Catalog) Self() *Member { return c.members[0] }

// For returns the services that a session may use from an address, and those that it could use after a stronger
// sign-in. It evaluates the rules of each node, but asks no policy engine.
func (c *Catalog) For(s session.Session, source netip.Addr, now time.Time, held ...session.TimedGrant) api.Catalog {
	return c.list(authz.Input{Session: &s, Source: source, Now: now, Grants: new(authz.HeldGrants(held))}, nil)
}

// WithClosed is For, and adds the services that the rules allow the session only at other times, or with a grant.
func (c *Catalog) WithClosed(s session.Session, source netip.Addr, now time.Time,
	held ...session.TimedGrant) api.Catalog {
	user := authz.Input{Session: &s, Source: source, Now: now, Grants: new(authz.HeldGrants(held))}
	return c.list(user, &closedSearch{catalog: c, user: user, offered: c.OfferedGrants(), known: map[endKey]opening{},
		began: time.Now()})
}

// list leaves out the closed services if the search for them is nil.
func (c *Catalog) list(user authz.Input, closed *closedSearch) api.Catalog {
	out := api.Catalog{Node: c.Self().Name, Services: []api.CatalogService{}, MarkKey: c.Self().MarkKey,
		TunnelsByHost: c.takesTunnelsByHost()}
	for _, m := range c.members {
		out.Nodes = append(out.Nodes, m.describe())
	}
	describeOpen := c.rules.describer(user)
	for _, e := range c.entries {
		describe := describeOpen
		if closed != nil {
			describe = closed.describer(e, describeOpen)
		}

		var soonest api.Service
		var listed api.CatalogService
		for _, r := range e.replicas {
			service, allowed := describe(r)
			if e.ambiguous || !allowed {
				continue
			}
			if listed.Nodes == nil || listed.Accounts == nil && service.Accounts != nil { // a port must then be private
				listed.Service = service
			}
			if listed.Nodes == nil || opensBefore(service, soonest) {
				soonest = service
			}
			listed.Nodes = append(listed.Nodes, r.member.Name)
		}
		if listed.Nodes == nil {
			continue
		}

		listed.Name = e.name
		listed.Closed = soonest.Closed
		listed.Opens = soonest.Opens
		listed.KnownAs = c.knownAs(e)
		listed.Connector, listed.Away = e.connector()
		if c.divided(e) {
			out.Services = append(out.Services, c.divide(e, listed, describe)...)
			continue
		}

		if _, host := api.SplitService(e.name); host == listed.Connector { // not SERVICE.NODE
			listed.Server = c.serverID(e.replicas[0])
		}
		out.Services = append(out.Services, listed)
	}

	for i, listed := range out.Services {
		out.Services[i].Missing = listed.Require.Requirement().Missing(user.Session.Identity, user.Now)
	}
	return out
}

func (c *Catalog) takesTunnelsByHost() bool {
	for _, m := range c.byID {
		if m.Reachable && (m.Offer == nil || !m.TunnelsByHost) {
			return false
		}
	}
	return true
}

func (m *Member) describe() api.CatalogNode {
	node := api.CatalogNode{Name: m.Name, Address: m.Address, Direct: m.Direct, Fingerprint: m.Fingerprint,
		Ready: m.Reachable && !m.Draining, Machines: m.Machines}
	for _, p := range m.Providers {
		node.Providers = append(node.Providers, p.Name)
	}
	return node
}

// Services describes all services to operators. A service has this node's settings, if this node serves it.
func (c *Catalog) Services() (list []api.ServiceInfo) {
	for _, e := range c.entries {
		first := e.replicas[0]
		connector, _ := e.connector()
		list = append(list, api.ServiceInfo{Name: e.name, Protocol: first.Protocol, Listen: first.Listen,
			PlainListen: first.PlainListen, Upstream: first.Upstream, Allow: first.Allow, Accounts: first.accountInfos(),
			Nodes: e.nodes(), Remote: first.member != c.Self(), Connector: connector, Warning: c.warning(e),
			RulesDiffer: len(e.variants()) > 1})
	}
	return list
}

func (s *Service) accountInfos() (list []api.AccountInfo) {
	for _, rule := range s.AccountRules {
		list = append(list, api.AccountInfo{Name: rule.Name, Allow: rule.Allow})
	}
	return list
}

func (e *entry) nodes() (names []string) {
	for _, r := range e.replicas {
		names = append(names, r.member.Name)
	}
	slices.Sort(names)
	return names
}

// Site is a host of a web application. It has the fields of identity.Site.
type Site struct {
	Service        string
	Host           string
	Ports          []uint16
	TrustedOrigins []string
	Down           bool
}

// Sites returns the hosts of all web applications. Of several with one name, that of this node is first.
func (c *Catalog) Sites() []Site {
	var own, others []Site
	for _, e := range c.entries {
		if e.replicas[0].member == c.Self() {
			own = append(own, e.sites()...)
		} else {
			others = append(others, e.sites()...)
		}
	}
	return append(own, others...)
}

func (e *entry) sites() (list []Site) {
	for _, r := range e.replicas {
		if i := slices.IndexFunc(list, func(s Site) bool { return s.Host == r.host() }); i >= 0 {
			list[i].Ports = slices.Compact(slices.Concat(list[i].Ports, r.Ports))
		} else if r.Host != "" {
			list = append(list, Site{e.name, r.host(), r.Ports, r.TrustedOrigins, !r.member.Reachable})
		}
	}
	return list
}

// ServedBy returns the names of a node's services, as the catalog has them.
func (c *Catalog) ServedBy(node string) (names []string) {
	for _, e := range c.entries {
		if slices.ContainsFunc(e.replicas, func(r replica) bool { return strings.EqualFold(r.member.Name, node) }) {
			names = append(names, e.name)
		}
	}
	return names
}

// HasDatabases reports whether a member relays a database protocol, also through connectors.
func (c *Catalog) HasDatabases(id roster.ID) bool {
	isDatabase := func(s Service) bool { return protocols.Named(s.Protocol).Database }
	m := c.byID[string(id)]
	return m != nil && m.Offer != nil && slices.ContainsFunc(slices.Concat(m.Services, m.ForConnectors), isDatabase)
}

// HasOffer is false for a member whose services are unknown, because its release publishes none.
func (c *Catalog) HasOffer(id roster.ID) bool {
	m := c.byID[string(id)]
	return m != nil && m.Offer != nil
}

// Has reports whether a member has this name.
func (c *Catalog) Has(node string) bool {
	for _, m := range c.byID {
		if strings.EqualFold(m.Name, node) {
			return true
		}
	}
	return false
}
