// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"context"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// preview returns what a kill would end: sessions and statements on all nodes, connections on this one.
func (r *run) preview(ctx context.Context) Result {
	req := r.Params
	req.Session = r.successor(req.Session)
	req = r.forWholeUser(req)

	ids, err := r.Match(req)
	if err != nil {
		return Result{Err: err}
	}
	elsewhere, silent := r.findElsewhere(ctx, req, session.End{}, len(ids))

	result := api.KillResult{DryRun: true}
	for _, id := range union(ids, elsewhere) {
		s, conns, err := r.Table.Get(id.String())
		if err != nil {
			continue // it has ended, or only another node knows it
		}
		result.Sessions = append(result.Sessions, id)
		for _, c := range conns {
			result.Connections = append(result.Connections, r.describeKilled(s, c, api.OutcomeMatched))
		}
	}

	result.Nodes = r.Members.KilledNodes(ctx, req, api.KillResult{}, 0, silent)
	if req.Subject != "" && len(result.Sessions) == 0 {
		result.Near = r.Near(req.Subject)
	}

	r.Params = req
	result.WouldLock = !req.Lock && len(r.usersToLock()) > 0
	r.result = result
	if s, _, err := r.Table.Get(req.Session); err == nil && req.Session != "" {
		r.byID = append(r.byID, s.ID)
	}
	r.previewed = result.Sessions[:min(len(result.Sessions), maxPreviewed)]
	statements := answers{}
	r.stopStatements(ctx, statements) // in a dry run, it only reports
	r.addAnswers(statements)
	r.addScope()
	return Result{KillResult: r.result}
}
