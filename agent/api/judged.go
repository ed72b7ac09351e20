// SPDX-License-Identifier: Apache-2.0

package api

// Stored records of earlier releases have no verdict, and neither has a result that the agent is still making. The
// methods called Judged then ask Judge themselves.

// Judged returns the verdict on a kill. A dry run fails only if a node was not asked.
func (r KillResult) Judged(req KillRequest) Verdict {
	if r.Verdict != nil {
		return *r.Verdict
	}

	nothingToVerify := !r.Matched() && !r.Noted
	r.Verified = r.Verified || nothingToVerify
	return Judge(req, r)
}

// Judged returns the verdict on an unlock.
func (r UnlockResult) Judged() Verdict {
	if r.Verdict != nil {
		return *r.Verdict
	}

	facts := KillResult{Verified: true, Unrecorded: r.Unrecorded}
	for _, n := range r.Nodes {
		n.Outdated = false // such a node keeps nobody out
		n.Verified = true  // there are no sockets
		facts.Nodes = append(facts.Nodes, n)
	}
	return Judge(KillRequest{}, facts)
}

// Judged returns the verdict on a sign-out.
func (out LoggedOut) Judged() Verdict {
	if out.Verdict != nil {
		return *out.Verdict
	}

	facts := KillResult{Verified: true}
	if out.Unconfirmed {
		facts.Nodes = []KilledNode{{State: KillSilent}}
	}
	return Judge(KillRequest{}, facts).ForUser()
}

// Judged returns the verdict in a record. It returns nil if the record is not about an order.
func (r *AuditRecord) Judged() *Verdict {
	if r.Verdict != nil || r.Kill == nil {
		return r.Verdict
	}
	return new(Judge(KillRequest{}, r.Kill.result()))
}

// KillOutcome unpacks the response to a kill. A kill that was carried out is an error if its verdict isn't over.
// KillOutcome returns the result of such a kill without the error, so an error means that there is no result.
func KillOutcome(res KillResult, err error) (KillResult, error) {
	return res, ExceptVerdict(err)
}

// Matched reports whether an order has found a session, a connection, a statement or a process.
func (r KillResult) Matched() bool {
	statements := r.Statements()
	found := statements.Cancelled + statements.MayRun + r.StatementsNotVisible
	return len(r.Sessions)+len(r.Connections)+found+r.AllProcesses().Total() > 0
}
