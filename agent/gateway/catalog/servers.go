// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"crypto/hmac"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Services with equal names can lead to different servers, such as staging and production. Such a name is divided.
// It does not count which members run, or which of them admit a user: a name would then change its server with a stop.

// server describes what a member's service leads to. Services are replicas if their names and servers are equal.
func (m *Member) server(s *Service, forConnectors bool) string {
	if s.ReplicaGroup != "" {
		return "replica group " + s.ReplicaGroup
	}

	host, _, err := net.SplitHostPort(s.Upstream)
	if err != nil {
		return s.Upstream // a connector's Unix socket
	}

	upstream := strings.ToLower(s.Upstream)
	onDialingHost := servicename.IsLoopback(upstream) || net.ParseIP(host).IsUnspecified()
	if onDialingHost && !forConnectors {
		return upstream + " on " + m.host()
	}
	return upstream
}

// host tells the member's host from those of other members.
func (m *Member) host() string {
	for _, address := range []string{m.Direct, m.Address} {
		if address != "" && !servicename.IsLoopback(address) {
			host, _, _ := net.SplitHostPort(address) // decode has checked it
			return strings.ToLower(host)
		}
	}
	return "localhost"
}

// service returns the service that has a name in the member's configuration, or nil.
func (m *Member) service(name string, forConnectors bool) *Service {
	list := m.Services
	if forConnectors {
		list = m.ForConnectors
	}

	for i := range list {
		if list[i].Name == name {
			return &list[i]
		}
	}
	return nil
}

// identifyServers fills Catalog.serverIDs. A service gets no ID if another host with the name of its node has another
// server, because clients cannot tell those two nodes apart.
func (c *Catalog) identifyServers() {
	c.serverIDs = map[replica]string{}
	for _, m := range c.members {
		namesakes := c.namesakes[strings.ToLower(m.Name)][1:]
		for forConnectors, list := range map[bool][]Service{false: m.Services, true: m.ForConnectors} {
			for i, s := range list {
				differs := func(other *Member) bool { return m.differs(other, s.Name, forConnectors) }
				if !slices.ContainsFunc(namesakes, differs) {
					c.serverIDs[replica{Service: &list[i], member: m}] = Hash(m.server(&s, forConnectors))
				}
			}
		}
	}
}

func (c *Catalog) serverID(r replica) string {
	return c.serverIDs[replica{Service: r.Service, member: r.member}] // the same at each connector
}

// addAbsentServers fills entry.absent. The replicas of a connector's service depend on which members run.
func (c *Catalog) addAbsentServers() {
	configured := map[string][]replica{}
	for _, m := range c.members {
		for i, s := range m.ForConnectors {
			configured[s.Name] = append(configured[s.Name], replica{Service: &m.ForConnectors[i], member: m})
		}
	}

	for i, e := range c.entries {
		first := e.replicas[0]
		if first.connector == nil || c.divided(e) {
			continue
		}

		server := c.serverID(first)
		for _, r := range configured[first.Name] {
			if c.serverID(r) != server && first.connector.Labels.Include(r.Connectors) {
				c.entries[i].absent = append(c.entries[i].absent, r)
			}
		}
	}
}

// differs reports whether both members have a service, with different servers.
func (m *Member) differs(other *Member, name string, forConnectors bool) bool {
	own := m.service(name, forConnectors)
	theirs := other.service(name, forConnectors)
	return own != nil && theirs != nil && m.server(own, forConnectors) != other.server(theirs, forConnectors)
}

// DiffersFrom reports whether a service of this node leads to another server than it does at the named node.
func (c *Catalog) DiffersFrom(node, service string) bool {
	name, connector := api.SplitService(service)
	differs := func(other *Member) bool { return c.Self().differs(other, name, connector != "") }
	return slices.ContainsFunc(c.namesakes[strings.ToLower(node)], differs)
}

// DiffersFromMark reports whether a service of this node leads to another server than a client's mark asks for. So it
// does if the key of the mark is that of a removed member: the client then fetches a new catalog.
func (c *Catalog) DiffersFromMark(mark, service string) bool {
	name, connector := api.SplitService(service)
	own := c.Self().service(name, connector != "")
	if own == nil {
		return false
	}

	server := Hash(c.Self().server(own, connector != ""))
	for _, m := range c.byID {
		hasKey := m.Offer != nil && m.MarkKey != ""
		if hasKey && hmac.Equal([]byte(mark), []byte(tunnelhello.Mark(m.MarkKey, server))) {
			return false
		}
	}
	return true
}

func (c *Catalog) divided(e entry) bool {
	first := c.serverID(e.replicas[0])
	differs := func(r replica) bool { return c.serverID(r) != first }
	return first == "" || len(e.absent) > 0 || slices.ContainsFunc(e.replicas, differs)
}

// divide returns what clients get for a divided name: the name with its servers, and NAME.NODE for each node. The name
// itself has no Nodes, because clients of earlier releases would use any of them.
func (c *Catalog) divide(e entry, whole api.CatalogService,
	describe func(replica) (api.Service, bool)) []api.CatalogService {
	whole.Nodes = []string{}
	whole.Servers = map[string][]string{}
	list := []api.CatalogService{whole}

	for _, r := range e.replicas {
		id := c.serverID(r)
		service, allowed := describe(r)
		if id == "" || !allowed {
			continue
		}

		whole.Servers[id] = append(whole.Servers[id], r.member.Name)
		if r.connector == nil {
			service.Name = api.ServiceAt(e.name, r.member.Name)
			list = append(list, api.CatalogService{Service: service, Nodes: []string{r.member.Name}})
		}
	}
	return list
}

// warning returns api.ServiceInfo.Warning. It is the same for a service at all of its connectors.
func (c *Catalog) warning(e entry) *api.Problem {
	if !c.divided(e) {
		return nil
	}

	nodes := map[string][]string{}
	for _, r := range slices.Concat(e.replicas, e.absent) {
		server := r.member.server(r.Service, e.replicas[0].connector != nil)
		nodes[server] = append(nodes[server], r.member.Name)
	}
	if len(nodes) == 1 {
		return nil // SharedNames reports it
	}

	var servers []string
	for server, names := range nodes {
		servers = append(servers, server+" ("+listing.FirstFew(names, ", ")+")")
	}
	warning := &api.Problem{About: "service " + e.replicas[0].Name,
		Text: "clients do not fail over between its upstreams: " + listing.FirstFew(servers, ", "),
		Hint: "if they're replicas, give them the same replica_group; otherwise, use different names"}
	if e.replicas[0].connector == nil {
		warning.Hint += " or local: true"
	}
	return warning
}

// DividedNames reports the names that lead to different servers.
func (c *Catalog) DividedNames() (list []api.Problem) {
	for _, e := range c.entries {
		if w := c.warning(e); w != nil && !slices.Contains(list, *w) {
			list = append(list, *w)
		}
	}

	if more := len(list) - maxDrift; more > 0 {
		list = append(list[:maxDrift], api.Problem{About: "services", Hint: "list them with: curfew services",
			Text: fmt.Sprintf("the upstreams of %d more services differ between nodes", more)})
	}
	return list
}
