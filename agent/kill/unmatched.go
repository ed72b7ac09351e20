// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/session"
)

// isUnmatched returns [api.KillResult.Unmatched]. The result must already have its people and its lock.
//
// Only kills and webhooks can miss. Providers and directories routinely report users who have never signed in here.
func (r *run) isUnmatched() bool {
	switch {
	case r.Drill || !r.result.FoundNobody():
		return false
	case r.Kind == Webhook:
		return !slices.ContainsFunc(r.Who, r.isKnown)
	}
	return r.Kind == Kill
}

// isKnown reports whether a webhook names a user, program, or session that this node knows, live or not.
func (r *run) isKnown(who session.Match) bool {
	switch {
	case !who.ID.IsZero():
		_, found := r.named(who)
		return found

	case who.SID != "": // only live sessions are indexed by this ID
		matches := func(s session.Session, _ []*session.Connection) bool { return who.Matches(&s) }
		return len(r.Table.Select(session.Selector{Where: matches}, true)) > 0
	}

	// A webhook revokes a workload's tokens, but it has no effect on a secret.
	programs := r.programsNamed(api.KillRequest{Issuer: who.Issuer, Subject: who.Name})
	isWorkload := slices.ContainsFunc(programs, func(p config.Program) bool { return !p.HasSecret })

	people, _ := r.Table.Resolve(who)
	return isWorkload || len(people) > 0
}

// groupMembers returns the known members of the group, if a kill selects by nothing else.
func (r *run) groupMembers() []session.Identity {
	group := r.Params.Group
	if group == "" || r.Params.Selectors() != (api.KillRequest{Group: group}) {
		return nil
	}
	return r.Table.MembersOf(group)
}
