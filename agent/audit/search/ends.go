// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/internal/session"
)

// sessionsThatUsed returns the sessions that had a connection to the service of a search on this node. The record of an
// end names no service, but every node writes one, so each node can join it with its own connections.
//
// The map is never nil, and has at most one entry for each line of the trail. After an error, it lacks some.
func sessionsThatUsed(ctx context.Context, x *index, q *filter) (used map[session.ID]bool, err error) {
	uses := api.AuditQuery{Service: q.Service, OwnService: q.OwnService, ServiceNode: q.ServiceNode}
	canMatch := trail.Prefilter(&uses)
	earliest := q.Since.Add(-session.MaxLifetime) // a session can end long after its last connection

	used = map[session.ID]bool{}
	for _, f := range x.files {
		if f.records.last.Before(earliest) {
			continue
		}

		unreadable := f.eachLine(ctx, func(_ uint32, text []byte) {
			if !canMatch(text) {
				return
			}

			// A session that has taken over a connection has only the record of its close.
			l, ok := trail.Skim(text)
			isUse := l.Record.Action == api.AuditConnection || l.Record.Action == api.AuditClose
			if ok && isUse && uses.Matches(&l.Record) {
				used[l.Record.Session] = true
			}
		})
		if unreadable != nil {
			err = unreadable
		}
	}

	delete(used, session.ID{}) // which a shared record of ends has, too
	return used, err
}

// endsAUse reports whether a record is about one of the sessions in usedBy.
func (f *filter) endsAUse(r *api.AuditRecord) bool {
	hasUsed := func(s api.AuditedSession) bool { return f.usedBy[s.ID] }
	return f.usedBy[r.Session] || slices.ContainsFunc(r.Listed(), hasUsed)
}
