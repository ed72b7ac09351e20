// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"cmp"
	"maps"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxServicesSize is the room for the services of an order in one record, in bytes.
const maxServicesSize = recordSize / 6

// servicesCutBy returns the sorted services of the connections that the result of an order lists, on all nodes.
func servicesCutBy(res *api.KillResult) []string {
	found := map[string]bool{}
	for _, list := range [][]api.KilledConnection{res.Connections, res.OtherConnections} {
		for i := range list {
			found[listing.Excerpt(list[i].Service, maxName)] = true
		}
	}

	delete(found, "")
	return slices.Sorted(maps.Keys(found))
}

// servicesAt returns api.AuditRecord.ServicesAt. Self is the name of this node.
func servicesAt(res *api.KillResult, self string) *[]string {
	total := res.Totals()
	connections := slices.Concat(res.Connections, res.OtherConnections)
	if len(connections) == 0 || len(connections) < total.Destroyed+total.Gone+total.Left {
		return nil
	}

	// The kill of one connection lists it as its own, wherever it was.
	if len(res.Sessions) == 0 && len(res.Nodes) == 1 && res.Nodes[0].State == api.KillAcknowledged {
		self = res.Nodes[0].Name
	}

	found := map[string]bool{}
	for _, c := range connections {
		if servicename.Host(c.Service) == "" {
			found[api.ServiceAt(listing.Excerpt(c.Service, maxName), cmp.Or(c.Node, self))] = true
		}
	}

	list := slices.AppendSeq([]string{}, maps.Keys(found))
	slices.Sort(list)
	if sizeOf(list) > maxServicesSize {
		return nil
	}
	return &list
}

// listOrNil returns the value of a list in a record.
func listOrNil(list []string) *[]string {
	if len(list) == 0 {
		return nil
	}
	return &list
}
