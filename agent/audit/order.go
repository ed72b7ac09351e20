// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Limits of the verdict in a record. AuditedKill.Nodes has all nodes.
const (
	maxProblemsOfKind = 3
	maxProblemText    = 200 // bytes
)

// Ordered records the result of a deactivation, a provider's signal or a sign-out. It does not wait for the disk.
func (r *Recorder) Ordered(req api.KillRequest, res api.KillResult, by api.Caller, end session.End) {
	user := names{subject: req.Subject}
	if len(res.Sessions) > 0 {
		user = r.userOf(res.Sessions[0])
	}

	for _, record := range r.killRecords(req, res, res.Totals(), by, nil) {
		if end.Reason == session.ReasonLogout {
			record = user.record(record) // so that it counts against the user's share of the trail
		}
		record.Action = api.AuditOrder
		record.Reason = string(end.Reason)
		record.Message = listing.Excerpt(end.Message, maxProblemText)
		r.write(record)
	}

	verdict := res.Judged(req)
	if !verdict.Failed() {
		return // each session has its own event
	}

	problems := brief(verdict).String()
	r.Log.Warn("access may not be fully terminated", "by", by.Name, "reason", end.Reason, "subject", req.Subject,
		"session", req.Session, "problems", problems)
	r.Publish(user.event(api.Event{Type: api.EventNotOver, By: by.Name, Reason: end.Reason, Detail: problems}))
}

// brief returns a verdict that fits into a record.
func brief(v api.Verdict) *api.Verdict {
	short := &api.Verdict{Over: v.Over, MayGoOn: v.MayGoOn}
	seen := map[api.ProblemKind]int{}
	for _, p := range v.Problems {
		seen[p.Kind]++
		switch {
		case seen[p.Kind] <= maxProblemsOfKind:
			text := listing.Excerpt(p.Text, maxProblemText)
			short.Problems = append(short.Problems, api.OrderProblem{Kind: p.Kind, Node: p.Node, Text: text})
		case seen[p.Kind] == maxProblemsOfKind+1:
			short.Problems[len(short.Problems)-1].Text += ", and more nodes"
		}
	}
	return short
}
