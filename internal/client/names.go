// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// A plain name such as db means the named host's own service, db.db1, or else the db of other nodes. These are different
// servers, and ports and scripts rely on the name. So the client keeps the first meaning when the catalog changes.
type meaning string

const (
	meansOwn       meaning = "own"
	meansElsewhere meaning = "elsewhere"
)

// maxMeanings limits what an agent can make the client store.
const maxMeanings = 4096

func meaningKey(named Address, name string) string { return named.String() + "/" + name }

// bindNames notes what the plain names mean for a user who names an address.
func (v *clusterView) bindNames(named Address) {
	there := v.namesAt(named)
	if there == nil {
		return
	}
	for _, s := range v.Services {
		plain, node := api.SplitService(s.Name)
		key := meaningKey(named, plain)
		served := len(common(s.Nodes, there)) > 0 || len(serversAt(s, there...)) > 0
		switch {
		case s.Connector != "": // no plain name means it
		case served && v.isPart(s): // the plain name is listed, too
		case node == "" && served: // both meanings are one service
			delete(v.Meanings, key)
		case v.Meanings[key] != "" || len(v.Meanings) >= maxMeanings:
		case served:
			v.Meanings[key] = meansOwn
		case node == "" && v.listedName(plain, named) == plain:
			if _, found := v.serverFor(s, named); found {
				v.Meanings[key] = meansElsewhere
			}
		}
	}
}

// gatewaysAt returns the names of the nodes at an address at which users can sign in.
func (v *clusterView) gatewaysAt(a Address) (names []string) {
	for _, n := range v.nodesAt(a) {
		if len(n.Providers)+len(n.Machines) > 0 {
			names = append(names, n.Name)
		}
	}
	return names
}

func (v *clusterView) noteAlone(a Address) {
	if names := v.gatewaysAt(a); len(names) == 1 && (v.lists(a) || v.Answered[a.String()] == names[0]) {
		v.Alone[a.String()] = names[0]
	}
}

// ownName returns ssh.gw for a plain ssh, if that has meant the service of gw before a balancer took its address. It
// returns ssh.db1 if the name has led to db1 alone, before another node brought an ssh. Otherwise it returns the name
// as it is.
func (v *clusterView) ownName(name string, named Address) string {
	key := meaningKey(named, name)
	_, isListed := v.listed(name)
	if nodes := v.Bindings[key].Nodes; !isListed && len(nodes) == 1 && v.Meanings[key] == meansElsewhere {
		if s, ok := v.listed(api.ServiceAt(name, nodes[0])); ok && s.Connector == "" {
			return s.Name
		}
	}

	if len(v.gatewaysAt(named)) < 2 {
		return name
	}
	return v.exactName(name, named)
}

// exactName is ownName for a handshake. A balancer may have come since the last catalog, and another node must refuse.
func (v *clusterView) exactName(name string, named Address) string {
	if v.Meanings[meaningKey(named, name)] != meansOwn {
		return name
	}

	if s, ok := v.listed(api.ServiceAt(name, v.Alone[named.String()])); ok && !v.isPart(s) {
		return s.Name
	}
	return name
}

// leadsOnlyTo reports whether a plain name means a listed NAME.NODE, and no balancer can choose another node for it.
func (v *clusterView) leadsOnlyTo(listed, plain string, named Address) bool {
	if len(v.nodesAt(named)) < 2 {
		return v.listedName(plain, named) == listed
	}
	return v.exactName(v.ownName(plain, named), named) == listed
}

// listedName returns the name in the catalog for one that a user gives, or "" if its meaning is gone. A name such as
// db.gw1 can mean one replica of db.
func (v *clusterView) listedName(name string, named Address) string {
	name = v.ownName(name, named)
	plain, node := api.SplitService(name)
	if node != "" {
		if _, ok := v.listed(name); ok {
			return name
		}
		return plain
	}
	means := v.Meanings[meaningKey(named, name)]
	for _, n := range v.nodesAt(named) {
		if s, ok := v.listed(api.ServiceAt(name, n.Name)); ok && means != meansElsewhere && !v.isPart(s) {
			return s.Name
		}
	}
	if means == meansOwn {
		return ""
	}
	return name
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
	} else if found {
		return v.narrow(s, named)
	}
	return s, found
}

// nameAt translates a name that a user gives with the address named. The result means the same service, or one of its
// replicas, with the address other. It is "" if there is no such name.
func (v *clusterView) nameAt(other Address, name string, named Address) string {
	if _, node := api.SplitService(name); node != "" {
		if v.Bindings[meaningKey(named, name)].Server != v.Bindings[meaningKey(other, name)].Server {
			return "" // a connector's service has no other name
		}
		return name
	}
	if listed := v.listedName(name, named); listed != name || other == named {
		return listed
	}
	wanted, _ := v.find(name, named)
	if len(wanted.Nodes) == 0 {
		return ""
	}
	if there, _ := v.find(name, other); slices.Equal(there.Nodes, wanted.Nodes) {
		return name
	}
	for _, n := range v.nodesAt(named) {
		if slices.Contains(wanted.Nodes, n.Name) {
			return api.ServiceAt(name, n.Name)
		}
	}
	return api.ServiceAt(name, wanted.Nodes[0])
}

func (v *clusterView) listed(name string) (api.CatalogService, bool) {
	if i, found := v.index().services[name]; found {
		return v.Services[i], true
	}
	return api.CatalogService{}, false
}

// services returns all services under names that lead to them from an address. If the plain name of replicas means
// another service there, it lists each replica.
func (v *clusterView) services(named Address) []api.Service {
	list := make([]api.Service, 0, len(v.Services))
	for _, s := range v.Services {
		if own, found := v.narrow(s, named); found && v.listedName(s.Name, named) == s.Name {
			list = append(list, own.Service)
			continue
		}
		if s.Connector != "" {
			continue
		}
		for _, node := range s.Nodes {
			replica := s.Service
			replica.Name = api.ServiceAt(s.Name, node)
			if serviceName().MatchString(replica.Name) { // see checkService
				list = append(list, replica)
			}
		}
	}
	return list
}
