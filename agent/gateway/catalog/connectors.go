// SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// A member publishes its services for connectors once, and its connectors once. Each node multiplies the two.

// Connector is the name of one or more connectors that a member knows. An offer has thousands, so the keys are short.
type Connector struct {
	Name      string    `json:"n"`
	Holder    string    `json:"h"` // see dialout.Claims
	AwaySince time.Time `json:"a,omitzero"`
	Tracks    bool      `json:"p,omitempty"` // its host tracks processes
	// An offer leaves these two out if the connector before has the same token.
	Token  string         `json:"t,omitempty"`
	Labels dialout.Labels `json:"l,omitempty"`

	dialout.Origin // an offer that is too long leaves it out
}

func packConnectors(list []Connector) []Connector {
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b Connector) int { return cmp.Compare(a.Token, b.Token) })
	for i := len(list) - 1; i > 0; i-- {
		if list[i].Token == list[i-1].Token {
			list[i].Token, list[i].Labels = "", nil
		}
	}
	return list
}

func unpackConnectors(list []Connector) []Connector {
	for i := range list {
		list[i].Origin = list[i].Clean()
	}

	for i := 1; i < len(list); i++ {
		if list[i].Token == "" {
			list[i].Token, list[i].Labels = list[i-1].Token, list[i-1].Labels
		}
	}
	return slices.DeleteFunc(list, func(c Connector) bool { return dialout.CheckName(c.Name) != nil })
}

// sighting is a connector as one member knows it.
type sighting struct {
	*Connector
	member *Member
}

func (s sighting) connected() bool { return s.member.Reachable && s.AwaySince.IsZero() }

// addConnectors fills the fields about connectors. The list of a silent member may lack removals, so it counts only if
// no other member accepts connectors.
func (c *Catalog) addConnectors() {
	c.connectors, c.hostNames = map[string][]sighting{}, map[string]bool{}
	served := slices.ContainsFunc(c.members, func(m *Member) bool { return m.Reachable && len(m.ForConnectors) > 0 })
	for _, m := range c.members {
		if len(m.ForConnectors) > 0 && len(c.hubs) < dialout.MaxMembers {
			c.hubs = append(c.hubs, dialout.Member{ID: m.ID, Name: m.Name, Direct: m.Direct, Address: m.Address})
		}
		for i, k := range m.Connectors {
			if m.Reachable || !served {
				c.connectors[k.Name] = append(c.connectors[k.Name], sighting{&m.Connectors[i], m})
			}
		}
		for _, address := range []string{m.Address, m.Direct} {
			host, _, _ := net.SplitHostPort(strings.ToLower(address)) // empty after an error
			labels := strings.Split(host, ".")
			c.hostNames[host], c.hostNames[strings.Join(labels[:min(len(labels), 2)], ".")] = true, true
		}
		for _, s := range m.Services {
			c.hostNames[s.Host] = true
		}
	}
	slices.SortFunc(c.hubs, func(a, b dialout.Member) int { return cmp.Compare(a.ID, b.ID) })
}

// addConnectorServices adds the replicas that connectors give.
func (c *Catalog) addConnectorServices(byName map[string][]replica, ambiguous map[string]bool) {
	for name, seen := range c.connectors {
		for _, k := range seen {
			for i, s := range k.member.ForConnectors {
				r, listed := replica{&k.member.ForConnectors[i], k.member, k.Connector}, api.ServiceAt(s.Name, name)
				if k.Labels.Include(s.Connectors) && !c.Shadows(listed, r.host()) {
					byName[listed] = append(byName[listed], r)
					ambiguous[listed] = disputed(seen)
				}
			}
		}
	}
}

// UpstreamsFor returns the sorted upstreams that members ask of a connector with these labels.
func (c *Catalog) UpstreamsFor(labels dialout.Labels) (list []string) {
	for _, m := range c.members {
		for _, s := range m.ForConnectors {
			if labels.Include(s.Connectors) {
				list = append(list, s.Upstream)
			}
		}
	}

	slices.Sort(list)
	return slices.Compact(list)
}

// disputed reports whether members know different hosts by one name. Two authorities can admit both at the same moment.
func disputed(seen []sighting) bool {
	return slices.ContainsFunc(seen, func(s sighting) bool { return s.Holder != seen[0].Holder })
}

// connector returns the name of the connector of a service, or "". Away means that it is connected to none of its nodes.
func (e *entry) connector() (name string, away bool) {
	if e.replicas[0].connector == nil {
		return "", false
	}
	connected := func(r replica) bool { return sighting{r.connector, r.member}.connected() }
	return e.replicas[0].connector.Name, !slices.ContainsFunc(e.replicas, connected)
}

// host returns that of a web application, or "".
func (r replica) host() string {
	if r.connector == nil {
		return r.Host
	}
	return config.ForConnector(r.Host, r.connector.Name)
}

// Shadows reports whether a connector's service would take the place of a member, a gateway or a web application. A
// connector can choose a part of its name. Host may be empty.
func (c *Catalog) Shadows(service, host string) bool {
	_, name := api.SplitService(service)
	return c.namesakes[name] != nil || c.hostNames[service] || host != "" && c.hostNames[host]
}

// ShadowsLike reports whether Shadows has the same results in both catalogs.
func (c *Catalog) ShadowsLike(other *Catalog) bool {
	return maps.Equal(c.hostNames, other.hostNames) &&
		maps.EqualFunc(c.namesakes, other.namesakes, func(_, _ []*Member) bool { return true })
}

// Hubs returns the members that accept connectors. The caller must not modify them.
func (c *Catalog) Hubs() []dialout.Member { return c.hubs }

// CheckConnector returns an error if a name belongs to a member, or to another holder at another member.
func (c *Catalog) CheckConnector(name, holder string) error {
	if c.Has(name) {
		return fmt.Errorf("a node is already named %s; give the connector another name", name)
	}
	if len(c.OtherHolders(name, holder)) > 0 {
		return NameTaken(name)
	}
	return nil
}

// OtherHolders returns what other members know of other hosts with a name.
func (c *Catalog) OtherHolders(name, holder string) (list []Connector) {
	for _, s := range c.connectors[name] {
		if s.Holder != holder && s.member != c.Self() {
			list = append(list, *s.Connector)
		}
	}
	return list
}

// NameTaken returns the error for a connector whose name has another holder.
func NameTaken(name string) error {
	return fmt.Errorf("the name %s belongs to another host or has different labels; if that connector is gone, "+
		"run this on an authority node: curfew cluster remove %s", name, shell.Quote(name))
}

// SharesName reports whether a member has a service of its own and one for connectors under one name.
func (c *Catalog) SharesName(node, service string) bool {
	return slices.ContainsFunc(c.namesakes[strings.ToLower(node)], func(m *Member) bool {
		return m.service(service, false) != nil && m.service(service, true) != nil
	})
}

// FindConnector reports whether a member knows a connector, and whether a member has a service for connectors.
func (c *Catalog) FindConnector(name, service string) (known, served bool) {
	return c.connectors[name] != nil, slices.ContainsFunc(c.members, func(m *Member) bool {
		return slices.ContainsFunc(m.ForConnectors, func(s Service) bool { return s.Name == service })
	})
}

// Connectors describes all connectors to operators, by name.
func (c *Catalog) Connectors() (list []api.ConnectorInfo) {
	services := map[string][]string{}
	for _, e := range c.entries {
		if r := e.replicas[0]; r.connector != nil && !e.ambiguous {
			services[r.connector.Name] = append(services[r.connector.Name], r.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.connectors)) {
		first := c.connectors[name][0]
		info := api.ConnectorInfo{Name: name, Labels: first.Labels, Token: first.Token, Services: services[name]}
		for _, s := range c.connectors[name] {
			info.TracksProcesses = info.TracksProcesses || s.Tracks
			if s.connected() {
				info.Nodes = append(info.Nodes, s.member.Name)
			} else if s.AwaySince.After(info.AwaySince) {
				info.AwaySince = s.AwaySince
			}
		}
		if info.Nodes != nil {
			info.AwaySince = time.Time{}
		}
		slices.Sort(info.Nodes)

		origin := originOf(c.connectors[name])
		info.Version = origin.Version
		info.Address = origin.Address
		list = append(list, info)
	}
	return list
}

// AwayConnectors returns the connectors that are connected to no member, and when each has left the last one. The time
// is zero if only silent members know the connector.
func (c *Catalog) AwayConnectors() map[string]time.Time {
	away := map[string]time.Time{}
	for name, seen := range c.connectors {
		if !slices.ContainsFunc(seen, sighting.connected) {
			away[name] = slices.MaxFunc(seen, func(a, b sighting) int { return a.AwaySince.Compare(b.AwaySince) }).AwaySince
		}
	}
	return away
}

// originOf returns the origin of a connector at a member to which it is connected, or else its last one. Members of
// earlier releases know none.
func originOf(seen []sighting) (origin dialout.Origin) {
	var left time.Time
	for _, s := range seen {
		switch {
		case !s.Address.IsValid():
		case s.connected():
			return s.Origin
		case !s.AwaySince.Before(left):
			origin = s.Origin
			left = s.AwaySince
		}
	}
	return origin
}

// DisputedConnectors reports the names of connectors that other hosts have, too.
func (c *Catalog) DisputedConnectors() (list []api.Problem) {
	for _, name := range slices.Sorted(maps.Keys(c.connectors)) {
		if (disputed(c.connectors[name]) || c.namesakes[name] != nil) && len(list) < maxDrift {
			list = append(list, api.Problem{About: "names",
				Text: "multiple hosts are named " + name + ", so that connector's services are unavailable to users",
				Hint: "have each host join under its own name, after you run: curfew cluster remove --connector " +
					shell.Quote(name)})
		}
	}
	return list
}
