// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

var askToClear = fanout.Question[clearance, []api.RunningStatement]{Topic: "clear-statements", Timeout: askTimeout}

type clearance struct {
	api.ClearRequest
	By api.Caller `json:"by"`
}

// Clear takes statements off the lists of all nodes. The node that had one records that.
func (x *Executor) Clear(ctx context.Context, req api.ClearRequest, by api.Caller) api.ClearResult {
	res := api.ClearResult{Cleared: []api.RunningStatement{}}
	for r := range askToClear.Ask(ctx, x.Fanout, x.Fanout.Members.All(), clearance{req, by}) {
		if r.Silent() {
			res.Silent = append(res.Silent, r.Name)
		}
		for _, s := range r.Answer {
			s.Node = r.Name
			res.Cleared = append(res.Cleared, s)
		}
	}

	slices.Sort(res.Silent)
	return res
}

// clearHere does this node's part of Clear.
func (x *Executor) clearHere(_ context.Context, _ roster.ID, c clearance) ([]api.RunningStatement, error) {
	return x.Terminator.Statements.Clear(c.Connections, c.By, c.Reason), nil
}
