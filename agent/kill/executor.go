// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Members asks the other nodes about an order. It is a *cluster.Node, which is nil on a node without a cluster.
type Members interface {
	// FindSessions returns the sessions that a request matches on other nodes or that have this end there, and the
	// nodes that did not answer. Found is the number of matching sessions that this node knows.
	FindSessions(ctx context.Context, req api.KillRequest, end session.End, found int) (ids []session.ID, silent []string)
	// KilledNodes waits for the other nodes, and returns the outcome at each node.
	KilledNodes(ctx context.Context, req api.KillRequest, here api.KillResult, began session.Instant,
		silent []string) []api.KilledNode
	// AllNodes adds the nodes that KilledNodes leaves out.
	AllNodes([]api.KilledNode) []api.KilledNode
	// Announce sends many ends to other nodes at once. Done is called when the table has settled them.
	Announce([]session.Ending) (done func())

	// LeftoversOfStopped returns the result of Executor.Leftovers for each stopped member.
	LeftoversOfStopped() map[roster.ID][]byte
	// LeftoversOfRemoved does so for one removed node, or for all if the name is empty. Often only the authority that
	// has taken a node's report knows it.
	LeftoversOfRemoved(name string) map[string][]byte
	// RemovedMayServe and SecondCluster return those fields of api.KillResult.
	RemovedMayServe() []string
	SecondCluster() []string
}

// Agent is what an Executor asks of the parts above it.
type Agent interface {
	// Catalog returns the current catalog. Call it for each use.
	Catalog() Catalog
	// HasConnector reports whether this node knows a connector.
	HasConnector(name string) bool
	// ReviewGrants asks policy again about the connections of a grant's holder.
	ReviewGrants(holder session.Identity)
	// InHurry reports whether a stop or a handover waits for the orders. They then wait for no slow cancel.
	InHurry() bool
}

// Config is what an Executor needs.
type Config struct {
	Settings *settings.Live
	Table    *session.Table
	Clock    session.Clock
	// Raise puts a cutoff in force on all nodes. It is nil on a node without a cluster.
	Raise func(session.Cutoff) error
	// Fanout reaches the members, and has the name and ID of this node.
	Fanout  *fanout.Fanout
	Members Members

	Terminator *terminator.Terminator
	Logins     *logins.Tracker // ends the processes on this host
	Recorder   Recorder
	// Agent has parts that need the Executor themselves. Set it before the first order.
	Agent Agent
}

// Executor carries out orders. It is safe for concurrent use.
type Executor struct {
	Config
	self     roster.Member
	unproven chan *run // see Run
	used     usedServices
	underWay underWay

	pendingLocks pendingLocks

	revokedCuts sync.Map // has a *revokedCut for each connection or request
}

// New returns an Executor, and registers its handlers.
func New(c Config) *Executor {
	x := &Executor{Config: c, self: c.Fanout.Members.Self(), unproven: make(chan *run, maxUnproven),
		used: usedServices{since: time.Now()}}

	handle := func(ctx context.Context, _ roster.ID, q question) (answer, error) {
		x.underWay.begin()
		defer x.underWay.done()

		return x.answer(ctx, q), nil
	}
	askAboutOrder.Handle(c.Fanout, handle)
	askAboutRevocation.Handle(c.Fanout, handle)
	askToClear.Handle(c.Fanout, x.clearHere)
	return x
}

// run is an order that is being carried out.
type run struct {
	*Executor
	Request
	began session.Instant

	byID      []session.ID    // sessions that the order names, whose extensions must end too
	ended     []session.Ended // here
	elsewhere []session.ID    // that other nodes have named
	previewed []session.ID    // the first that a dry run has found
	silent    []string        // nodes

	liftedLocks []string // earlier locks that this kill tried to reuse, but that a node had lifted

	result   api.KillResult
	proofErr error // something may be left
	storeErr error // a restart may undo the order

	// Only for a Revocation.
	revoked      *revocation
	revokeAgain  api.RevokeRequest // names the same grants at any node
	revokeResult api.RevokeResult
}

// Do carries out an order on every node. It shuts the gates of this node before it waits for anything.
func (x *Executor) Do(ctx context.Context, o Request) Result {
	x.underWay.begin()
	defer x.underWay.done()

	r := &run{Executor: x, Request: o, began: x.Clock.Boot()}
	r.By.Name = cmp.Or(r.By.Name, r.End.By)
	if r.End.At.IsZero() {
		r.End.At = x.Clock.Wall()
	}

	switch {
	case len(o.Lift) > 0:
		return r.lift(ctx, describeLocks(o.Lift))
	case o.Kind == Removal:
		return r.finishRemoval(ctx)
	case o.Params.Connection != 0:
		return r.killConnection(ctx)
	case o.Params.DryRun:
		return r.preview(ctx)
	}

	if err := r.end(); err != nil {
		return Result{Err: err}
	}
	if o.Proof == Await {
		return r.finish(ctx)
	}

	res := Result{EndedHere: r.endedByThisCall(), Err: r.storeErr}
	if o.Proof == Later && x.Members != nil {
		r.finishLater(ctx)
	}
	return res
}

// endedByThisCall leaves out the sessions of earlier orders with the same End: a message can name several users.
func (r *run) endedByThisCall() (n int) {
	for _, e := range r.ended {
		if e.At >= r.began {
			n++
		}
	}
	return n
}

// finish proves, judges and records an order whose sessions have ended here.
func (r *run) finish(ctx context.Context) Result {
	statements := answers{}
	r.prove(ctx, statements)
	r.replaceLiftedLock(ctx, statements)

	if len(r.NewLocks) > 0 {
		r.result.Lock = new(describeLock(&r.NewLocks[0]))
	} else if r.Params.Lock { // a retry
		r.result.Lock = new(describeLock(&r.Request.Locks[0]))
	}
	switch {
	case r.Kind == Kill:
		req := r.Params
		req.Lock = r.result.Lock != nil // also if it wasn't asked for
		r.addAftermath(&r.result, req, r.ended)
	case r.endsUser():
		r.addCreated(&r.result, r.selected(), r.ended)
	}

	err := r.proofErr
	if r.storeErr != nil {
		err = errors.Join(err, unstoredKill(&r.result, len(r.Request.Locks) > 0))
	}
	return r.conclude(err)
}

func (r *run) finishRemoval(ctx context.Context) Result {
	r.result = r.Removed

	if r.Connector != "" || r.GoneConnectors {
		statements := answers{}
		r.stopStatements(ctx, statements)
		r.addAnswers(statements)
	}
	r.addRemoved(r.answersOfRemoved(r.Request.Leftovers, func(string) leftoverFilter { return everyLeftover }))
	return r.conclude(nil)
}

// Kill carries out an administrator's kill. An error means that it was refused; all other failures are in the verdict.
func (x *Executor) Kill(ctx context.Context, req api.KillRequest, by api.Caller) (api.KillResult, error) {
	res := x.Do(ctx, Request{Kind: Kill, Params: req, By: by})
	if res.Verdict == nil {
		return res.KillResult, res.Err
	}
	return res.KillResult, nil
}
