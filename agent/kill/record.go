// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

// Recorder writes the results of orders to the audit trail, the log and the events.
type Recorder interface {
	// Killed records the kill of an operator or a webhook. After an error, the trail does not have the record.
	Killed(req api.KillRequest, res api.KillResult, by api.Caller, err error) error
	// Ordered records any other order that ends sessions. It does not wait for the disk.
	Ordered(req api.KillRequest, res api.KillResult, by api.Caller, end session.End)
	// LockOrdered records api.AuditLock or api.AuditUnlock, as Killed does.
	LockOrdered(action string, l api.Lock, res api.KillResult, by api.Caller, reason string) error
	// Removed records a Removal.
	Removed(by api.Caller, change string, verdict api.Verdict)
	// Revoked records a Revocation, as Killed does.
	Revoked(res api.RevokeResult, by api.Caller, reason string) error
	// Judged counts an order with a verdict.
	Judged(kind Kind, over bool)
}

// conclude judges and records the result. Failure is what has gone wrong on this node, or nil.
func (r *run) conclude(failure error) Result {
	if failure != nil {
		r.result.Failure = failure.Error()
	}
	foundConnection := r.Params.Connection != 0 && r.result.Matched() // so no removed node has it
	if !foundConnection {
		r.result.RemovedMayServe = r.Members.RemovedMayServe()
		r.result.SecondCluster = r.Members.SecondCluster()
	}
	r.result.TCPServices = sortedSet(r.result.TCPServices, r.cutTCPServices())
	r.addScope()
	r.result.Unmatched = r.isUnmatched()
	r.judge()
	if r.Drill {
		return Result{KillResult: r.result, EndedHere: len(r.ended), Err: failure}
	}

	if err := r.record(failure); err != nil {
		r.result.Unrecorded = err.Error()
		r.judge()
	}
	r.Recorder.Judged(r.Kind, r.result.Verdict.Over)
	return Result{KillResult: r.result, EndedHere: len(r.ended), Err: failure}
}

// addScope says in the result which people and which members it is about.
func (r *run) addScope() {
	if r.Kind == Kill {
		r.addPeople()
	}
	r.result.OnlyMember = r.Fanout.Members.OnlyMember()
}

// judge gives the verdict, and adds to its words what only the roster knows.
func (r *run) judge() {
	verdict := api.Judge(r.judged(), r.result)
	if r.Kind == Revocation {
		r.wordForRevocation(&verdict)
	}
	members := r.Fanout.Members

	for i, p := range verdict.Problems {
		switch {
		case p.Kind == api.ProblemRemovedNode:
			verdict.Problems[i].Text += members.FormerNote(p.Node)
		case p.Kind == api.ProblemStatementMayRun && p.NodeID == "" && r.isRemoved(p.Node):
			verdict.Problems[i].Hint = "stop the statement on the database server, then run: " +
				"curfew cluster confirm-stopped " + shell.Quote(p.Node)
		case p.Kind == api.ProblemNodeSilent && members.OwnRemoval() != nil:
			verdict.Problems[i].Hint = "this node was removed from the cluster, " +
				"so its requests don't reach any other node; run the command again on a node in the cluster"
		}
	}
	r.result.Verdict = &verdict
}

// judged returns whose access the verdict is about. A drill and a user's own sign-out name nobody: they fail only for
// what went wrong in them, and not for an earlier removal that awaits its confirmation.
func (r *run) judged() api.KillRequest {
	switch {
	case r.Drill || r.Kind == SignOut || r.Kind == Removal:
		return api.KillRequest{}
	case r.Kind == Revocation:
		return api.KillRequest{Issuer: r.revoked.Holder.Issuer, Subject: r.revoked.Holder.Subject}
	case len(r.Sessions) > 0:
		return api.KillRequest{Session: r.Sessions[0].String()}
	}
	return r.selected()
}

func (r *run) record(failure error) (err error) {
	for _, l := range describeLocks(r.NewLocks) {
		err = cmp.Or(r.Recorder.LockOrdered(api.AuditLock, l, r.result, r.By, l.Reason), err)
	}

	// Providers report many people who have no session. The key of an ended session can sign out any number of times.
	isNews := len(r.result.Sessions) > 0 || (r.Kind != SignOut && (r.result.Matched() || r.result.Verdict.Failed()))

	switch {
	case r.Kind == Kill || r.Kind == Webhook:
		err = cmp.Or(r.Recorder.Killed(r.selected(), r.result, r.By, failure), err)
	case r.Kind == Removal:
		r.Recorder.Removed(r.By, r.End.Message, *r.result.Verdict)
	case r.Kind == Revocation:
		r.revokeResult.Result = r.result
		err = r.Recorder.Revoked(r.revokeResult, r.By, r.End.Message)
	case isNews:
		r.Recorder.Ordered(r.selected(), r.result, r.By, r.End)
	}
	return err
}

// selected describes whom an order names, in the terms of a kill.
func (r *run) selected() api.KillRequest {
	if r.Kind == Kill {
		return r.Params
	}

	req := api.KillRequest{Reason: r.End.Message}
	if len(r.byID) > 0 {
		req.Session = r.byID[0].String()
	}
	if len(r.Who) > 0 {
		who := r.Who[0]
		req.Subject = cmp.Or(who.Subject, who.Name, who.Email)
		if who.Subject != "" {
			req.Issuer = who.Issuer
		}
	}
	return req
}
