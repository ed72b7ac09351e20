// SPDX-License-Identifier: Apache-2.0

package client

import (
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// clusterIndex finds nodes and services without a scan, because a catalog can have thousands of each. Nobody may change
// its lists.
type clusterIndex struct {
	services   map[string]int               // the place in Services, by name
	nodes      map[string][]int             // the places in Nodes, by name
	byDirect   map[string][]api.CatalogNode // by that address in lower case
	byAddress  map[string][]api.CatalogNode // likewise
	plainNames map[string]map[string]bool   // by node
	parsed     map[string]Address           // the nodes' addresses, by their text
}

// index builds the index at its first call. Nodes and Services must not change afterwards.
func (v *clusterView) index() *clusterIndex {
	if x := v.built.Load(); x != nil {
		return x
	}

	x := &clusterIndex{
		services:   make(map[string]int, len(v.Services)),
		nodes:      map[string][]int{},
		byDirect:   map[string][]api.CatalogNode{},
		byAddress:  map[string][]api.CatalogNode{},
		plainNames: map[string]map[string]bool{},
		parsed:     map[string]Address{},
	}
	for i, n := range v.Nodes {
		direct := strings.ToLower(n.Direct)
		address := strings.ToLower(n.Address)
		x.nodes[n.Name] = append(x.nodes[n.Name], i)
		x.byDirect[direct] = append(x.byDirect[direct], n)
		x.byAddress[address] = append(x.byAddress[address], n)
		x.parsed[n.Direct] = addressOf(n.Direct)
		x.parsed[n.Address] = addressOf(n.Address)
	}

	for i, s := range v.Services {
		if _, isRepeated := x.services[s.Name]; !isRepeated {
			x.services[s.Name] = i
		}

		plain, _ := api.SplitService(s.Name)
		for _, node := range s.Nodes {
			if x.plainNames[node] == nil {
				x.plainNames[node] = map[string]bool{}
			}
			x.plainNames[node][plain] = true
		}
	}

	v.built.Store(x)
	return x
}
