// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
)

// cutTCPServices names the services for api.KillResult.TCPServices. A server may continue a write after its client
// disconnects, and Curfew does not read its protocol.
func (r *run) cutTCPServices() (names []string) {
	connections := slices.Concat(r.result.Connections, r.result.OtherConnections)
	listed := map[string]bool{}
	for _, c := range connections {
		key := servicename.Key(c.Service)
		listed[key] = true
		if c.OpenedAsTCP {
			names = append(names, servicename.Plain(key))
		}
	}

	// Other nodes list only their first connections. The rest may have led to any of their services.
	total := r.result.Totals()
	listsAll := len(connections) >= total.Destroyed+total.Gone+total.Left

	for _, n := range r.nodesOrSelf() {
		if n.Destroyed+n.Gone+n.Left == 0 {
			continue
		}

		for _, key := range r.Agent.Catalog().TCPServices(cmp.Or(roster.ID(n.ID), r.self.ID)) {
			if listed[key] || !listsAll {
				names = append(names, servicename.Plain(key))
			}
		}
	}
	return names
}

// usedTCPServices takes the place of cutTCPServices in the repeat of a kill. The first answer could not name what a
// silent node or kill --local has cut.
func (r *run) usedTCPServices(all answers) (names []string) {
	if len(r.result.Sessions) > 0 {
		return nil
	}

	for id, a := range all {
		for _, key := range r.Agent.Catalog().TCPServices(id) {
			if slices.Contains(a.Used, key) {
				names = append(names, servicename.Plain(key))
			}
		}
	}
	return names
}

func sortedSet(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// isAllClear reports whether a kill has found nothing. "Nothing runs" is said only if every member was able to tell.
func (r *run) isAllClear(all answers) bool {
	res := r.result
	onlySession := r.Params.Selectors() == api.KillRequest{Session: r.Params.Session} && len(r.byID) > 0
	knowsWhom := r.Params.All || onlySession || len(r.namedPeople()) > 0
	if r.Kind != Kill || !knowsWhom || r.Params.SpareProcesses || res.Matched() || len(res.StatementsUnknownOn) > 0 {
		return false
	}

	isUnheard := func(m roster.Member) bool {
		a, hasAnswer := all[m.ID]
		return a.silent || (!hasAnswer && m.State != roster.Stopped) // a stopped member has published what it had
	}
	return len(r.Fanout.Members.Select(isUnheard)) == 0
}
