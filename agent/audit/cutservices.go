// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"maps"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// maxServicesSize is the room for the services of an order in one record, in bytes.
const maxServicesSize = recordSize / 6

// servicesCutBy returns the sorted services of the connections that the result of an order lists, on all nodes.
func servicesCutBy(res *api.KillResult) []string {
	found := map[string]bool{}
	for _, list := range [][]api.KilledConnection{res.Connections, res.OtherConnections} {
		for i := range list {
			found[cut(list[i].Service, maxName)] = true
		}
	}

	delete(found, "")
	return slices.Sorted(maps.Keys(found))
}

// listOrNil returns the value of a list in a record.
func listOrNil(list []string) *[]string {
	if len(list) == 0 {
		return nil
	}
	return &list
}
