// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Sessions are known on all nodes. A connection, and a statement that has outlived its connection, are known only on
// their own node. So an order asks each node about them.

const (
	askTimeout = 5 * time.Second
	// maxRunning limits the descriptions of statements from one node. All statements are counted.
	maxRunning = 20
	// maxRemoved limits the removed nodes for which one node answers.
	maxRemoved = 16
)

var askAboutOrder = fanout.Question[question, answer]{Kind: fanout.KindOrder, Check: answer.check}

// question is an order as other nodes get it.
type question struct {
	Request api.KillRequest `json:"request"`
	Who     []session.Match `json:"who,omitempty"`
	ByID    []session.ID    `json:"by_id,omitempty"`
	End     session.End     `json:"end"`
	Age     time.Duration   `json:"age_ns"`
	// Connector and GoneConnectors are as in Request.
	Connector      string `json:"connector,omitempty"`
	GoneConnectors bool   `json:"gone_connectors,omitempty"`
	// OnlyReport forbids a new attempt to stop statements.
	OnlyReport bool `json:"only_report,omitempty"`
	// OnlyStatements is for a node whose last answer had Cancelling.
	OnlyStatements bool `json:"only_statements,omitempty"`
	// ListProcesses asks only for the processes that Request selects, also those of live sessions.
	ListProcesses bool `json:"list_processes,omitempty"`
	// OnlyRevoked narrows ListProcesses, as api.ProcessQuery.Revoked does.
	OnlyRevoked bool `json:"only_revoked,omitempty"`
	// Matched has the first sessions that a dry run has found on all nodes.
	Matched []session.ID `json:"matched,omitempty"`
	// ListConnections asks for the connections that the order has ended.
	ListConnections bool `json:"list_connections,omitempty"`
	// UsedBy asks for the services that some people have used.
	UsedBy []session.Identity `json:"used_by,omitempty"`
	// Revoked asks for what the revocation of a grant has ended.
	Revoked *revocation `json:"revoked,omitempty"`
	// ReusedLock asks whether the lock with this ID was lifted.
	ReusedLock string `json:"reused_lock,omitempty"`

	began session.Instant // zero on other nodes, which have only Age
}

func (q question) isAboutPeople() bool {
	return q.Request.Connection == 0 && q.Connector == "" && !q.GoneConnectors && q.Revoked == nil
}

func (q question) kind() fanout.Question[question, answer] {
	if q.Revoked != nil {
		return askAboutRevocation
	}
	return askAboutOrder
}

func (r *run) question() question {
	return question{
		Request: r.Params, Who: r.Who, ByID: r.byID, Connector: r.Connector, GoneConnectors: r.GoneConnectors,
		End: r.End, Age: r.Clock.Boot().Sub(r.began), began: r.began, Matched: r.previewed,
		ListConnections: r.listsOtherConnections(), UsedBy: onlySubjects(r.users()), Revoked: r.revoked,
		ReusedLock: r.reusedLock(),
		// The key of an ended session must not make the agent log in to a database again and again.
		OnlyReport: r.Params.DryRun || (r.Kind == SignOut && len(r.ended) == 0),
	}
}

func (x *Executor) answer(ctx context.Context, q question) (a answer) {
	began := cmp.Or(q.began, x.Clock.Boot().Add(-max(q.Age, 0)))
	if q.ListProcesses {
		return answer{Processes: x.processesFor(ctx, q, began)}
	}
	if q.OnlyStatements {
		return answer{statementsAnswer: x.statementsFor(ctx, q, began)}
	}

	processes := make(chan logins.Report, 1)
	go func() { processes <- x.processesFor(ctx, q, began) }()

	if q.Request.Connection != 0 {
		a.Cut = x.cutConnection(ctx, q.Request)
	}
	if q.Revoked != nil {
		a.Cut, a.Requests = x.proveRevocation(ctx, q.Revoked.Holder)
		a.Held = x.stillHeld(q.Revoked)
		if q.began == 0 { // as for a kill, other nodes list only their first connections
			a.Connections = firstConnections(a.Cut.Connections)
			a.Cut.Connections = nil
		}
	}

	a.statementsAnswer = x.statementsFor(ctx, q, began)
	anyStatement := q.isAboutPeople() || q.Revoked != nil
	a.Unknown = anyStatement && !x.Terminator.Statements.UnknownUntil().IsZero()
	a.Forgotten = q.isAboutPeople() && x.hasForgotten(q)

	if anyStatement {
		a.Removed = x.answersOfRemoved(x.Members.LeftoversOfRemoved(""), func(node string) leftoverFilter { return x.leftoversOf(q, node) })
	}

	if q.ListConnections && q.began == 0 { // the node that takes the order has its own
		a.Connections = x.connectionsEndedBy(ctx, q.End)
	}
	a.Used, a.UsedSince = x.used.by(q.UsedBy)
	a.UsedIsGone = x.isAnyGone(a.Used)
	a.Processes = <-processes
	if q.ReusedLock != "" && x.Table.Lifted(q.ReusedLock) {
		a.LiftedLock = q.ReusedLock
	}
	return a
}

// stopStatements makes this node, and all that have confirmed the order, stop and report the people's statements.
func (r *run) stopStatements(ctx context.Context, all answers) {
	hasConfirmed := func(m roster.Member) bool {
		return !r.Params.NoWait && !slices.ContainsFunc(r.result.Nodes, func(n api.KilledNode) bool {
			return roster.ID(n.ID) == m.ID && (n.State == api.KillSilent || n.State == api.KillPassed)
		})
	}
	members := r.Fanout.Members.Select(func(m roster.Member) bool { return m.ID == r.self.ID || hasConfirmed(m) })

	q := r.question()
	latest := answers{}
	for reply := range r.ask(ctx, members, q) {
		switch {
		case reply.Stopped(): // its leftovers answer for it
		case reply.Err != nil:
			latest.put(reply.Member, answer{silent: true})
		default:
			latest.put(reply.Member, reply.Answer)
		}
	}
	r.awaitAllCancels(ctx, q, latest)
	r.answerForStopped(q, latest)

	for _, a := range latest {
		all.put(a.from, a)
	}
}

// ask gives the other members the time of the request, and the time that it takes to cancel statements.
func (x *Executor) ask(ctx context.Context, members []roster.Member, q question) iter.Seq[fanout.Reply[answer]] {
	timed := q.kind()
	timed.Timeout = cmp.Or(q.Request.Timeout.Duration(), askTimeout) + session.CancelTimeout
	return timed.Ask(ctx, x.Fanout, members, q)
}

// addAnswers adds the statements of all nodes to the result. An answer is newer than the outcomes of the sessions, and
// also counts the statements that those have left.
func (r *run) addAnswers(all answers) {
	res := &r.result
	self := r.self.ID
	res.StatementsCancelled += all[self].Cancelled
	res.StatementsMayRun = all[self].MayRun

	for _, a := range all.sorted() {
		r.describeRunning(a.from.Name, a)
		if a.LiftedLock != "" {
			r.liftedLocks = append(r.liftedLocks, a.LiftedLock)
		}

		i := indexOf(res.Nodes, a.from)
		switch {
		case a.silent && i < 0:
			res.Nodes = append(res.Nodes, inState(a.from, api.KillSilent))
		case a.silent && res.Nodes[i].State == api.KillAcknowledged:
			res.Nodes[i].State = api.KillUnconfirmed
			res.Nodes[i].Error = "no response about statements and processes"
		}

		switch {
		case res.DryRun && a.from.ID != self: // its result lists no node that has answered
			res.StatementsMayRun += a.MayRun
		case i >= 0 && (!a.silent || a.MayRun > res.Nodes[i].StatementsMayRun):
			res.Nodes[i].StatementsCancelled += a.Cancelled
			res.Nodes[i].StatementsMayRun = a.MayRun
		}
	}

	for i, n := range res.Nodes {
		a, hasAnswer := all[roster.ID(n.ID)]
		if n.State == api.KillPassed && (!hasAnswer || a.silent) && r.Agent.Catalog().HasDatabases(roster.ID(n.ID)) {
			res.Nodes[i].StatementsUnseen = true
		}
	}
	r.addOtherConnections(all)
	r.addProcesses(all)
	r.addRemoved(all.removed())
}

// describeRunning adds the statements in the answer of a node to the lists in the result.
func (r *run) describeRunning(node string, a answer) {
	for _, s := range a.Running {
		s.Node = node
		r.result.Running = append(r.result.Running, s)
	}
	r.result.Running = newest(r.result.Running, api.MaxListed)

	for _, s := range a.NotVisibleList {
		s.Node = node
		r.result.NotVisible = append(r.result.NotVisible, s)
	}
	r.result.NotVisible = newest(r.result.NotVisible, api.MaxListed)
	r.result.StatementsNotVisible += a.NotVisible
	r.result.StatementsMayHaveCommitted += a.Finished

	if a.Unknown {
		r.result.StatementsUnknownOn = append(r.result.StatementsUnknownOn, node)
	}
}
