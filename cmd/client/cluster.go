// SPDX-License-Identifier: Apache-2.0

package client

import (
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// A user has one session for a cluster. Its store has the address of the first sign-in, and the last catalog.

const clusterFile = "cluster.json"

// clusterView is the content of clusterFile. The zero value stands for an agent that is in no cluster.
type clusterView struct {
	api.Catalog
	// Answered has the node that last answered at an address which no node names, such as another host name.
	Answered map[string]string `json:"answered,omitempty"`
}

func (s *Store) loadCluster() *clusterView {
	v := new(clusterView)
	if s == nil || s.readJSON(clusterFile, v) != nil {
		return new(clusterView) // the next catalog replaces the file
	}
	return v
}

// addressOf returns the zero Address for an invalid text.
func addressOf(text string) Address {
	if !hostAndPort.MatchString(text) { // it can be part of a command for a shell
		return Address{}
	}
	a, _ := ParseAddress(text)
	return a
}

func (v *clusterView) nodesWhere(keep func(api.CatalogNode) bool) (list []api.CatalogNode) {
	for _, n := range v.Nodes {
		if keep(n) {
			list = append(list, n)
		}
	}
	return list
}

// nodesAt returns the nodes that can answer at an address: several behind a load balancer, and none if it is unknown.
func (v *clusterView) nodesAt(a Address) []api.CatalogNode {
	if own := v.nodesWhere(func(n api.CatalogNode) bool { return strings.EqualFold(n.Direct, a.String()) }); own != nil {
		return own
	}
	address := a.String()
	for _, n := range v.Nodes {
		if n.Name == v.Answered[a.String()] {
			address = n.Address
		}
	}
	return v.nodesWhere(func(n api.CatalogNode) bool { return strings.EqualFold(n.Address, address) })
}

// lists reports whether a node names an address as its own.
func (v *clusterView) lists(a Address) bool {
	return slices.ContainsFunc(v.Nodes, func(n api.CatalogNode) bool {
		return strings.EqualFold(n.Address, a.String()) || strings.EqualFold(n.Direct, a.String())
	})
}

// listedName returns the name in the catalog for one that a user gives. At db1, a plain ssh means ssh.db1. And db.gw1
// can mean one replica of db.
func (v *clusterView) listedName(name string, named Address) string {
	plain, node := api.SplitService(name)
	for _, n := range v.nodesAt(named) {
		if s, ok := v.listed(api.ServiceAt(name, n.Name)); ok && node == "" {
			return s.Name
		}
	}
	if _, ok := v.listed(name); ok {
		return name
	}
	return plain
}

// find returns the service that a name means for a user who has named an address. Its Nodes are those that may serve
// the user. Without any, only that address may.
func (v *clusterView) find(name string, named Address) (api.CatalogService, bool) {
	s, found := v.listed(v.listedName(name, named))
	if _, node := api.SplitService(name); s.Name != name {
		s.Nodes = slices.DeleteFunc(slices.Clone(s.Nodes), func(n string) bool { return strings.ToLower(n) != node })
		s.Name, found = name, found && (node == "" || len(s.Nodes) > 0)
	} else if node == "" && s.Protocol == "ssh" && v.nodesAt(named) == nil {
		s.Nodes = nil // the named host is not in the catalog, and a shell on another one is no substitute
	}
	return s, found
}

func (v *clusterView) listed(name string) (api.CatalogService, bool) {
	for _, s := range v.Services {
		if s.Name == name {
			return s, true
		}
	}
	return api.CatalogService{}, false
}

// maxAddresses limits the addresses that one connection tries.
const maxAddresses = 12

// addresses returns the addresses that lead to some nodes, in the order in which to try them. The preferred ones are
// first, unless none of their nodes was ready.
func (v *clusterView) addresses(nodes []api.CatalogNode, preferred ...Address) []Address {
	wanted := map[string]bool{}
	candidates := slices.Clone(preferred)
	for _, n := range nodes {
		wanted[n.Name] = true
	}
	for _, n := range nodes[:min(len(nodes), maxAddresses)] { // the catalog has the reachable ones first
		candidates = append(candidates, addressOf(n.Address))
		if !v.balanced(n, wanted) {
			candidates = append(candidates, addressOf(n.Direct))
		}
	}
	var ready, others []Address
	for i, a := range candidates {
		switch there := v.nodesAt(a); {
		case a.IsZero() || slices.Index(candidates, a) < i:
		case slices.ContainsFunc(there, func(n api.CatalogNode) bool { return !wanted[n.Name] }):
		case there == nil || slices.ContainsFunc(there, func(n api.CatalogNode) bool { return n.Ready }):
			ready = append(ready, a)
		default:
			others = append(others, a)
		}
	}
	all := append(ready, others...)
	return all[:min(len(all), maxAddresses)]
}

// balanced reports whether a node shares its address only with wanted nodes that have the same services. That is a
// load balancer, which the client must not bypass.
func (v *clusterView) balanced(node api.CatalogNode, wanted map[string]bool) bool {
	group, own := v.nodesAt(addressOf(node.Address)), v.plainNames(node.Name)
	differs := func(other api.CatalogNode) bool {
		return !wanted[other.Name] || !maps.Equal(own, v.plainNames(other.Name))
	}
	return len(group) > 1 && !slices.ContainsFunc(group, differs)
}

// plainNames returns the names that a node's services have in its configuration.
func (v *clusterView) plainNames(node string) map[string]bool {
	names := map[string]bool{}
	for _, s := range v.Services {
		if slices.Contains(s.Nodes, node) {
			plain, _ := api.SplitService(s.Name)
			names[plain] = true
		}
	}
	return names
}
