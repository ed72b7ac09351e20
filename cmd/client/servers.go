// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Nodes can have different servers under one name, at the same time or one after the other. The client uses only the
// nodes of one server, and remembers which. A name follows a change only at the nodes that it has led to before.

// binding is the server that a name leads to.
type binding struct {
	Server string   `json:"server"` // see api.CatalogService
	Nodes  []string `json:"nodes"`
}

// maxBindings limits what an agent can make the client store.
const maxBindings = 1 << 16

// serversOf returns the nodes of each server of a service. It returns nil for a local service, and for the catalog of
// an earlier release.
func serversOf(s api.CatalogService) map[string][]string {
	if s.Server != "" {
		return map[string][]string{s.Server: s.Nodes}
	}
	return s.Servers
}

// serversAt returns the servers that a service has at some nodes.
func serversAt(s api.CatalogService, nodes ...string) (list []binding) {
	for server, served := range serversOf(s) {
		if len(common(served, nodes)) > 0 {
			list = append(list, binding{server, served})
		}
	}
	return list
}

func common(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(node string) bool { return !slices.Contains(b, node) })
}

func (v *clusterView) namesAt(a Address) (names []string) {
	for _, n := range v.nodesAt(a) {
		names = append(names, n.Name)
	}
	return names
}

// serverFor returns the server of a listed service for a user who has named an address. Without Nodes, only that
// address may serve her. The result is false if she must choose.
func (v *clusterView) serverFor(s api.CatalogService, named Address) (binding, bool) {
	last, bound := v.Bindings[meaningKey(named, s.Name)]
	there := v.namesAt(named)
	servers := serversOf(s)
	if servers == nil && bound { // a node of an earlier release has answered
		nodes := common(s.Nodes, last.Nodes)
		return binding{Nodes: nodes}, len(nodes) > 0 || len(common(s.Nodes, there)) > 0
	}
	if servers == nil {
		return binding{Nodes: s.Nodes}, true
	}

	own := serversAt(s, there...)
	wasOwn := len(common(last.Nodes, there)) > 0
	followsNamed := wasOwn && len(own) > 0
	successors := serversAt(s, last.Nodes...)
	switch {
	case servers[last.Server] != nil && !followsNamed:
		return binding{last.Server, servers[last.Server]}, true
	case len(successors) == 1 && !followsNamed: // the operator has changed the upstream of those nodes
		return successors[0], true
	case len(own) == 1:
		return own[0], true
	case len(own) > 1: // the operator's load balancer chooses
		return binding{}, true
	case bound:
		return binding{}, false
	case there == nil && s.Connector == "": // a node without a record can have a server of its own
		return binding{}, true
	}
	return binding{s.Server, s.Nodes}, s.Server != ""
}

// bindServers notes the server of each name, for a user who names an address. Call bindNames first.
func (v *clusterView) bindServers(named Address) {
	for _, s := range v.Services {
		key := meaningKey(named, s.Name)
		if v.Meanings[key] == meansOwn {
			continue // the name leads to a local service, not to this one
		}

		_, bound := v.Bindings[key]
		if b, _ := v.serverFor(s, named); b.Server != "" && (bound || len(v.Bindings) < maxBindings) {
			v.Bindings[key] = b
		}
	}
}

// inheritBindings copies those of the last catalog, except for connectors that are gone: pods get new names all day.
func (v *clusterView) inheritBindings(last *clusterView) {
	listed := map[string]bool{}
	for _, s := range v.Services {
		listed[s.Name] = true
	}

	v.Bindings = map[string]binding{}
	maps.Copy(v.Bindings, last.Bindings)
	maps.DeleteFunc(v.Bindings, func(key string, _ binding) bool {
		_, name, _ := strings.Cut(key, "/")
		_, connector := api.SplitService(name)
		return connector != "" && !listed[name]
	})
}

// narrow returns a listed service with only the nodes of the user's server, and with the settings of that server.
func (v *clusterView) narrow(s api.CatalogService, named Address) (api.CatalogService, bool) {
	server, found := v.serverFor(s, named)
	s.Nodes = server.Nodes
	if s.Servers == nil {
		return s, found
	}

	for i, node := range s.Nodes {
		part, listed := v.listed(api.ServiceAt(s.Name, node))
		addsAccounts := s.Accounts == nil && part.Accounts != nil // a port must then be private
		if listed && (i == 0 || addsAccounts) {
			part.Name = s.Name
			s.Service = part.Service
		}
	}
	return s, found
}

// isPart reports whether the catalog lists NAME.NODE because NAME has several servers, and not as a local service.
func (v *clusterView) isPart(s api.CatalogService) bool {
	plain, node := api.SplitService(s.Name)
	if node == "" {
		return false
	}

	whole, _ := v.listed(plain)
	return len(serversAt(whole, s.Nodes...)) > 0
}

// replicaMark returns the name for ALPN with which other nodes check that they still have the server of a service, or
// nothing if there is no choice. The catalog of a tunnel can be days old.
func (v *clusterView) replicaMark(s api.CatalogService, named Address) []string {
	if len(s.Nodes) < 2 {
		return nil
	}

	node := s.Nodes[0]
	if own := common(s.Nodes, v.namesAt(named)); len(own) > 0 {
		node = own[0]
	}
	return []string{api.ALPNReplicaOf + node}
}

// mustChoose returns an error if a name is listed, but the client does not know its server to be the user's.
func (v *clusterView) mustChoose(name string, named Address) error {
	s, listed := v.listed(name)
	if _, found := v.find(name, named); found || !listed {
		return nil
	}

	err := unknownService(name, v.services(named))
	err.Message = fmt.Sprintf("%s now leads to another server than before", name)
	if s.Servers != nil {
		err.Message = fmt.Sprintf("%s leads to different servers on different nodes", name)
	}
	if s.Connector != "" {
		err.Hint = "name one of its nodes with --agent, or ask the operator"
	}
	return err
}
