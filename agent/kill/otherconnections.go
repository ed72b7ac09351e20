// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Other nodes prove an end with counts. The list for the operator comes afterwards, with the answer about statements.

// listTimeout limits the wait for ends that are not verified yet. No verdict depends on the list.
const listTimeout = 100 * time.Millisecond

func (r *run) listsOtherConnections() bool {
	endsSessions := r.Kind != Revocation && r.Kind != Removal
	return endsSessions && !r.Drill && slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool {
		return n.ID != string(r.self.ID) && n.Destroyed+n.Gone+n.Left > 0
	})
}

// connectionsEndedBy returns up to api.MaxListed connections that an order has ended on this node.
func (x *Executor) connectionsEndedBy(ctx context.Context, end session.End) []api.KilledConnection {
	ended, _ := x.Table.EndedBy(end) // the proof reports a failed disk
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	var found api.KillResult
	for _, e := range ended {
		if e.Number == 0 || len(found.Connections) >= api.MaxListed {
			continue
		}
		if out, err := x.Terminator.Wait(ctx, e.Number); err == nil {
			x.add(&found, &out)
		}
	}
	return firstConnections(found.Connections)
}

func (r *run) addOtherConnections(all answers) {
	var list []api.KilledConnection
	for _, a := range all.sorted() {
		for _, c := range a.Connections {
			c.Node = a.from.Name
			list = append(list, c)
		}
	}
	r.result.OtherConnections = firstConnections(list)
}

// firstConnections keeps api.MaxListed connections, first those that could not be ended.
func firstConnections(list []api.KilledConnection) []api.KilledConnection {
	var left, ended []api.KilledConnection
	for _, c := range list {
		if c.Outcome == api.OutcomeLeft {
			left = append(left, c)
		} else {
			ended = append(ended, c)
		}
	}
	return append(left, ended...)[:min(len(list), api.MaxListed)]
}
