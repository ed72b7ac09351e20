// SPDX-License-Identifier: Apache-2.0

//go:build linux

package order

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/roster"
)

// ClearTopic is the cluster.Topic for AnswerClear.
const ClearTopic = "clear-statements"

type clearance struct {
	api.ClearRequest
	By api.Caller `json:"by"`
}

// Clear takes statements off the lists of all nodes. The node that had one records that.
func (x *Executor) Clear(ctx context.Context, req api.ClearRequest, by api.Caller) api.ClearResult {
	res := api.ClearResult{Cleared: []api.RunningStatement{}}
	take := func(from roster.Member, reply []byte) error {
		var cleared []api.RunningStatement
		err := json.Unmarshal(reply, &cleared)
		for _, s := range cleared {
			s.Node = from.Name
			res.Cleared = append(res.Cleared, s)
		}
		return err
	}

	request, _ := json.Marshal(clearance{req, by}) // these three steps cannot fail for this node's own JSON
	here, _ := x.AnswerClear(ctx, request)
	_ = take(x.self(), here)

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	silent, outdated := x.AskToClear(ctx, request, func(roster.Member) bool { return true }, take)
	res.Silent = roster.Names(slices.Concat(silent, outdated))
	return res
}

// AnswerClear does this node's part of Clear.
func (x *Executor) AnswerClear(_ context.Context, request []byte) ([]byte, error) {
	var c clearance
	if err := json.Unmarshal(request, &c); err != nil {
		return nil, fmt.Errorf("read the request of another node: %w", err)
	}
	return json.Marshal(x.Terminator.Statements.Clear(c.Connections, c.By, c.Reason))
}
