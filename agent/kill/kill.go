// SPDX-License-Identifier: Apache-2.0

// Package kill carries out every request that takes access away: kills, locks, webhooks, deactivations, security
// events, sign-outs, removals, and revocations. They all follow the same steps and get their verdict from api.Judge.
//
//	resolve.go, selector.go   whom a request applies to
//	people.go, programs.go    whose access the result describes; unmatched.go decides that it's nobody's
//	end.go, lock.go           cutoffs, locks, and the session table; repeatedlock.go handles retries
//	prove.go                  sockets, disks, and nodes
//	ask.go, statements.go     statements that may still be running on any node; stopped.go covers stopped nodes
//	answer.go, clear.go       what each node reports about them; statements that an administrator checked
//	processes.go              processes that users started over SSH on any node
//	used.go, unseen.go        where users may have left work that Curfew can't see
//	connection.go             killing a single connection
//	grant.go, revokedcuts.go  revoking a grant; what each node closed as a result
//	record.go                 the audit record, event, and metric
//
// This package never touches a socket; that's package terminator's job. Package quorum decides which nodes must
// confirm.
//
// A statement belongs to its user, so terminating one session also stops and reports anything left behind by that
// user's earlier connections. Nodes remember the 100 newest statements of a removed or stopped node for up to an hour.
// If a stopped node had more than that, requests about other users also fail.
package kill

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Kind says where an order comes from. It is a label of a metric.
type Kind string

// Kinds of orders.
const (
	Kill         Kind = "kill" // of an operator, also with a lock
	Webhook      Kind = "webhook"
	Deactivation Kind = "deactivation" // by SCIM
	Signal       Kind = "signal"       // a security event, a provider's logout, or a change of groups
	SignOut      Kind = "sign-out"
	Removal      Kind = "removal"    // of a node, a connector or a token
	Revocation   Kind = "revocation" // of a grant
)

// Kinds lists all kinds.
func Kinds() []Kind { return []Kind{Kill, Webhook, Deactivation, Signal, SignOut, Removal, Revocation} }

// Proof says how long the caller of an order waits.
type Proof int

const (
	// Await waits for the verdict.
	Await Proof = iota
	// Later returns when this node has ended the sessions and stored that. The verdict follows in the audit trail.
	Later
	// None is like Later without a verdict. A second order with the same End reports the sessions of the first, too.
	None
)

// Request says whose access ends, why, and how much proof to await.
type Request struct {
	Kind  Kind
	By    api.Caller  // default: End.By
	End   session.End // a Kill needs none
	Proof Proof

	// Params selects the sessions of a Kill. The other kinds use the fields below.
	Params api.KillRequest
	// Drill means that the caller records the result. The order is then neither recorded nor counted.
	Drill bool

	// Who selects people or sessions on all nodes, also sessions that are being created.
	Who []session.Match
	// Keep is how long Who is remembered. Zero means longer than any session that is being created lasts.
	Keep time.Duration
	// FreshSince makes the people in Who show a later authentication at each sign-in. It may be nil.
	FreshSince *time.Time

	// Session ends with the extensions that only another node knows. Sessions end without them.
	Session  session.ID
	Sessions []session.ID

	// Locks are put in force. NewLocks are those among them that the audit trail does not have yet.
	Locks, NewLocks []session.Lock
	// Lift has locks to lift. Such an order does nothing else.
	Lift []session.Lock

	// Removed has what the members have confirmed of a Removal, which the cluster itself spreads. End.Message describes it.
	Removed api.KillResult
	// Connector names a removed connector, whose statements the order reports.
	Connector string
	// GoneConnectors makes it report those of all connectors that are gone. No node remembers which token they have had.
	GoneConnectors bool
	// Leftovers has the result of Executor.Leftovers for each removed node, by name.
	Leftovers map[string][]byte
}

// Result is what an order has done. Verdict is nil if the order was refused, or if its Proof is not Await.
type Result struct {
	api.KillResult
	EndedHere int // sessions
	// Err says why the order was refused, or what has failed on this node.
	Err error
}

// NeedsRetry reports whether the order was refused, or failed in a way that repeating it can fix.
func (r Result) NeedsRetry() bool {
	return r.Err != nil || (r.Verdict != nil && r.Verdict.NeedsRetry())
}

// Problems describes for operators what is wrong. It is empty if nothing is.
func (r Result) Problems() string {
	switch {
	case r.Verdict != nil:
		return r.Verdict.String()
	case r.Err != nil:
		return r.Err.Error()
	}
	return ""
}

// Doer carries out orders. It must be safe for concurrent use.
type Doer interface {
	Do(context.Context, Request) Result
}
