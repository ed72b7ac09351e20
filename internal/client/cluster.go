// SPDX-License-Identifier: Apache-2.0

package client

import (
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/api"
)

// A user has one session for a cluster. Its store has the address of the first sign-in, and the last catalog.

const clusterFile = "cluster.json"

// clusterView is the content of clusterFile. An agent that is in no cluster has no nodes and no services. All
// connections of a process share one, so only remember may change it, before it is stored.
type clusterView struct {
	api.Catalog
	// Answered has the node that last answered at an address which no node names, such as another host name.
	Answered map[string]string `json:"answered,omitempty"`
	// Meanings has what plain names have meant, by ADDRESS/NAME: see names.go.
	Meanings map[string]meaning `json:"meanings,omitempty"`
	// Bindings has the servers that names have led to, by ADDRESS/NAME: see servers.go.
	Bindings map[string]binding `json:"bindings,omitempty"`
	// Alone has the node that last had an address for itself: see ownName.
	Alone map[string]string `json:"alone,omitempty"`

	built atomic.Pointer[clusterIndex] // see index
}

// loadedCluster is a clusterView with the state of its file.
type loadedCluster struct {
	view *clusterView
	file fs.FileInfo
}

// noCluster is the view without a usable file. The next catalog replaces that.
var noCluster = new(clusterView)

// loadCluster returns the same view for as long as the file stays the same.
func (s *Store) loadCluster() *clusterView {
	if s == nil {
		return noCluster
	}

	file, err := os.Stat(s.Path(clusterFile))
	if err != nil {
		return noCluster
	}
	if last := s.cluster.Load(); last != nil && isUnchanged(last.file, file) {
		return last.view
	}

	v := new(clusterView)
	if s.readJSON(clusterFile, v) != nil {
		return noCluster
	}
	s.cluster.Store(&loadedCluster{v, file})
	return v
}

func isUnchanged(was, is fs.FileInfo) bool {
	return os.SameFile(was, is) && was.Size() == is.Size() && was.ModTime().Equal(is.ModTime())
}

// saveCluster stores a view, unless it has the content of the last one.
func (s *Store) saveCluster(v, last *clusterView) error {
	unchanged := reflect.DeepEqual(v.Catalog, last.Catalog) && reflect.DeepEqual(v.Bindings, last.Bindings) &&
		maps.Equal(v.Answered, last.Answered) && maps.Equal(v.Meanings, last.Meanings) && maps.Equal(v.Alone, last.Alone)
	if unchanged {
		return nil
	}

	defer s.cluster.Store(nil)
	return s.writeJSON(clusterFile, v)
}

// addressOf returns the zero Address for an invalid text.
func addressOf(text string) Address {
	if !hostAndPort().MatchString(text) { // it can be part of a command for a shell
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

// nodesOf returns the nodes of a service, in the order of the catalog.
func (v *clusterView) nodesOf(s api.CatalogService) (list []api.CatalogNode) {
	var places []int
	for _, name := range s.Nodes {
		places = append(places, v.index().nodes[name]...)
	}
	slices.Sort(places)

	for _, i := range slices.Compact(places) {
		list = append(list, v.Nodes[i])
	}
	return list
}

// nodesAt returns the nodes that can answer at an address: several behind a load balancer, and none if it is unknown.
// The caller must not change the list.
func (v *clusterView) nodesAt(a Address) []api.CatalogNode {
	x := v.index()
	address := a.String()
	if own := x.byDirect[strings.ToLower(address)]; own != nil {
		return own
	}

	for _, i := range x.nodes[v.Answered[address]] {
		address = v.Nodes[i].Address
	}
	return x.byAddress[strings.ToLower(address)]
}

// lists reports whether a node names an address as its own.
func (v *clusterView) lists(a Address) bool {
	address := strings.ToLower(a.String())
	return v.index().byAddress[address] != nil || v.index().byDirect[address] != nil
}

// isDirect reports whether an address is known to reach one node only.
func (v *clusterView) isDirect(a Address) bool { return v.lists(a) && len(v.nodesAt(a)) == 1 }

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
		candidates = append(candidates, v.addressesOf(n, wanted)...)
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

// addressesOf returns the addresses at which a client may try one of the wanted nodes. They can be zero.
func (v *clusterView) addressesOf(n api.CatalogNode, wanted map[string]bool) []Address {
	if v.balanced(n, wanted) {
		return []Address{v.index().parsed[n.Address]}
	}
	return []Address{v.index().parsed[n.Address], v.index().parsed[n.Direct]}
}

// sharedAddresses returns the addresses of a service's nodes at which other nodes can answer, too, but only with a
// refusal. They are the last resort, because users may not reach the nodes directly.
func (v *clusterView) sharedAddresses(s api.CatalogService) (list []Address) {
	mistakes := func(n api.CatalogNode) bool { return !slices.Contains(s.Nodes, n.Name) && v.plainNames(n.Name)[s.Name] }
	for _, n := range v.nodesOf(s) {
		a := v.index().parsed[n.Address]
		if a.IsZero() || slices.Contains(list, a) {
			continue
		}
		if there := v.nodesAt(a); len(there) > 1 && !slices.ContainsFunc(there, mistakes) {
			list = append(list, a)
		}
	}
	return list[:min(len(list), maxAddresses)]
}

// balanced reports whether a node shares its address only with wanted nodes that have the same services. That is a
// load balancer, which the client must not bypass.
func (v *clusterView) balanced(node api.CatalogNode, wanted map[string]bool) bool {
	group, own := v.nodesAt(v.index().parsed[node.Address]), v.plainNames(node.Name)
	differs := func(other api.CatalogNode) bool {
		return !wanted[other.Name] || !maps.Equal(own, v.plainNames(other.Name))
	}
	return len(group) > 1 && !slices.ContainsFunc(group, differs)
}

// plainNames returns the names that a node's services have in its configuration.
func (v *clusterView) plainNames(node string) map[string]bool { return v.index().plainNames[node] }
