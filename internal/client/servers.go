// SPDX-License-Identifier: Apache-2.0

package client

import (
	"crypto/fips140"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Nodes can have different servers under one name, at the same time or one after the other. The client uses only the
// nodes of one server, and remembers which. A name follows a change only at the nodes that it has led to before.

// binding is the server that a name leads to.
type binding struct {
	Server string   `json:"server"` // see api.CatalogService
	Nodes  []string `json:"nodes"`
	Own    bool     `json:"own,omitempty"` // the named address has served it
}

// maxBindings limits what an agent can make the client store.
const maxBindings = 1 << 16

// serversOf returns the nodes of each server of a service. It returns nil for a local service, and in a catalog
// that an earlier release stored.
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
			list = append(list, binding{Server: server, Nodes: served})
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

// servedAt reports whether one of the nodes answers at an address.
func (v *clusterView) servedAt(a Address, nodes []string) bool {
	return len(common(nodes, v.namesAt(a))) > 0
}

// successor returns the same server in a newer catalog, or else the one to which all its nodes have changed.
func (b binding) successor(s api.CatalogService) (binding, bool) {
	if nodes := serversOf(s)[b.Server]; nodes != nil {
		return binding{Server: b.Server, Nodes: nodes}, true
	}
	if changed := serversAt(s, b.Nodes...); len(changed) == 1 {
		return changed[0], true
	}
	return binding{}, false
}

// serverFor returns the server of a listed service for a user who has named an address. Without Nodes, only that
// address may serve her. The result is false if she must choose.
func (v *clusterView) serverFor(s api.CatalogService, named Address) (binding, bool) {
	last, bound := v.Bindings[meaningKey(named, s.Name)]
	if serversOf(s) == nil { // without an ID, nothing shows that it is the server to which the name was bound
		return binding{Nodes: s.Nodes}, !bound
	}

	there := v.namesAt(named)
	own := serversAt(s, there...)
	switch {
	case bound && len(own) == 0:
		return last.successor(s)
	case bound && !last.Own: // the named node has got the service since, which is fine only for a replica
		next, _ := last.successor(s)
		return next, v.servedAt(named, next.Nodes)
	case len(own) == 1:
		return own[0], true
	case len(own) > 1: // the operator's load balancer chooses
		return binding{}, true
	case there == nil && s.Connector == "": // a node without a record can have a server of its own
		return binding{}, true
	}
	return binding{Server: s.Server, Nodes: s.Nodes}, s.Server != ""
}

// bindServers notes the server of each name, for a user who names an address. Call bindNames first.
func (v *clusterView) bindServers(named Address) {
	for _, s := range v.Services {
		key := meaningKey(named, s.Name)
		if v.Meanings[key] == meansOwn {
			continue // the name leads to a local service, not to this one
		}

		_, bound := v.Bindings[key]
		hasRoom := bound || len(v.Bindings) < maxBindings
		if b, found := v.serverFor(s, named); found && b.Server != "" && hasRoom {
			b.Own = v.servedAt(named, b.Nodes)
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
	s.Server = server.Server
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

// serverMarks returns the names for ALPN with which other nodes than the named one check that they still have the
// user's server. The catalog of a tunnel can be days old. The service is a result of find.
func (v *clusterView) serverMarks(s api.CatalogService, named Address) (marks []string) {
	keyIsForbidden := v.MarkKey == "" && fips140.Enforced() // an old stored catalog has none, and an HMAC would panic
	if s.Server != "" && !keyIsForbidden {
		marks = append(marks, tunnelhello.Mark(v.MarkKey, s.Server))
	}

	switch own := common(s.Nodes, v.namesAt(named)); {
	case len(s.Nodes) < 2:
	case len(own) > 0: // the name follows a change at this node, and must not fall back to the old server
		marks = append(marks, api.ALPNReplicaOf+own[0])
	case s.Server == "": // an old stored catalog has no IDs
		marks = append(marks, api.ALPNReplicaOf+s.Nodes[0])
	}
	return marks
}

// forgetHint names the command that resets the servers of all names. It keeps the fingerprint of the agent.
func (a *Agent) forgetHint() string {
	pin := a.trust().Pin
	if pin == nil {
		return fmt.Sprintf("run `curfew login %s --forget`", shell.Quote(a.Address.String()))
	}

	return fmt.Sprintf("run `curfew login %s --forget --fingerprint %s`",
		shell.Quote(a.Address.String()), shell.Quote(pin.String()))
}

// mustChoose returns an error if a name is listed, but the client does not know its server to be the user's.
func (a *Agent) mustChoose(v *clusterView, name string) error {
	named := a.Named()
	s, listed := v.listed(name)
	if _, found := v.find(name, named); found || !listed {
		return nil
	}

	err := unknownService(name, v.services(named))
	if s.Connector != "" {
		err.Hint = "specify one of its nodes with --agent"
	}

	last := v.Bindings[meaningKey(named, name)]
	forget := a.forgetHint()
	switch {
	case len(serversAt(s, v.namesAt(named)...)) > 0 || v.servedAt(named, s.Nodes):
		err.Message = fmt.Sprintf("%s now has its own %s, but until now that name pointed to another node", named, name)
		err.Hint += fmt.Sprintf("; to make %s permanently refer to the one on %s, %s", name, named, forget)
	case s.Servers == nil:
		err.Message = fmt.Sprintf("%s now points to a different server", name)
		err.Hint += "; to accept that server permanently, " + forget
	default: // the name would still be ambiguous after --forget
		err.Message = fmt.Sprintf("%s points to different servers on different nodes", name)
	}

	if _, remains := last.successor(s); !remains && last.Nodes != nil && serversOf(s) != nil {
		err.Message += fmt.Sprintf(": yours is no longer offered by %s", strings.Join(last.Nodes, ", "))
	}
	return err
}
