// SPDX-License-Identifier: Apache-2.0

//go:build linux

package revocation

import (
	"context"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/members/fanout"
	"github.com/curfew-proxy/curfew/agent/internal/order"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/agent/terminator"
)

// KillCluster is what a Killer needs of the cluster. Its methods also work on a node without a cluster.
type KillCluster interface {
	// FindSessions asks other nodes for the sessions that a request matches there, if this node may not know them all. It also returns
	// the nodes that did not answer. found is the number of matching sessions that this node knows. end is the end of the killed
	// sessions. Sessions that already have this end match, too; for a request without selectors, only they do.
	FindSessions(ctx context.Context, req api.KillRequest, end session.End, found int) (ids []session.ID, silent []string)
	// RaiseKill also ends the matching sessions that unreachable nodes may have created. It returns those that ended here.
	// Only a Killer without a Revoker calls it.
	RaiseKill(req api.KillRequest, end session.End) ([]session.Ending, error)
	// KilledNodes waits for the other nodes, and returns the outcome at each node.
	KilledNodes(ctx context.Context, req api.KillRequest, here api.KillResult, began session.Instant, silent []string) []api.KilledNode
}

// KillerConfig is what a Killer needs.
type KillerConfig struct {
	Table      *session.Table
	Clock      session.Clock
	Terminator *terminator.Terminator
	Cluster    KillCluster
	// Describe describes a connection to operators.
	Describe func(session.Session, *session.Connection) api.ConnectionInfo
	// Record records a kill in the audit trail. After an error, the trail does not have the record.
	Record func(req api.KillRequest, result api.KillResult, by api.Caller, err error) error

	// Revoker raises cutoffs. Without it there are no locks, and a node without a cluster raises no cutoff for a kill.
	Revoker *Revoker
	// RecordLock records api.AuditLock or api.AuditUnlock, as Record does. It is needed with Revoker.
	RecordLock func(action string, l api.Lock, nodes []api.KilledNode, by api.Caller, reason string) error
	// AllNodes adds the nodes that KilledNodes leaves out, and marks outdated ones. Optional.
	AllNodes func([]api.KilledNode) []api.KilledNode
	// Announce sends many ends to other nodes at once. Done is called when the table has settled them. Optional.
	Announce func([]session.Ending) (done func())
	// Reauthenticate returns the kinds of ends after which people must authenticate again. Optional.
	Reauthenticate func() []string
	// Node is the name of this node. ServedBy returns the services of any node. Both are for api.KillRequest.Node.
	Node     string
	ServedBy func(node string) []string
}

// Killer carries out kills of operators. Safe for concurrent use.
type Killer struct{ KillerConfig }

// NewKiller returns a Killer.
func NewKiller(c KillerConfig) *Killer { return &Killer{c} }

// Kill ends all sessions that a request matches, on every node. It shuts every gate of this node before it waits for anything, and
// tells the other nodes at the same time. It returns when the ends are verified. If the kill has begun, an
// error has the result, too.
func (k *Killer) Kill(ctx context.Context, req api.KillRequest, by api.Caller) (api.KillResult, error) {
	return k.orders().Kill(ctx, req, by)
}

// Match returns the live sessions that a request matches on this node.
func (k *Killer) Match(req api.KillRequest) ([]session.ID, error) { return k.orders().Match(req) }

// Near returns names of known users that resemble a name, the most similar first. It returns none if a user has the name.
func (k *Killer) Near(name string) []string { return k.orders().Near(name) }

// Locks returns the locks in force, oldest first.
func (k *Killer) Locks() []api.Lock { return k.orders().Locks() }

// Unlock lifts the matching locks that this node knows, and waits until the other nodes have stored that.
func (k *Killer) Unlock(ctx context.Context, req api.UnlockRequest, by api.Caller) (api.UnlockResult, error) {
	return k.orders().Unlock(ctx, req, by)
}

func (k *Killer) orders() *order.Executor {
	c := order.Config{
		Table: k.Table, Clock: k.Clock, Terminator: k.Terminator, Members: k.Cluster, Describe: k.Describe,
		Recorder: recorder{k}, AllNodes: k.AllNodes, Announce: k.Announce, Reauthenticate: k.Reauthenticate,
		Fanout: fanout.Alone("", k.Node),
	}
	if k.ServedBy != nil {
		c.Catalog = func() order.Catalog { return killerCatalog{servedBy: k.ServedBy} }
	}
	if k.Revoker != nil {
		c.Raise = k.Revoker.orders().Raise
	} else if k.Cluster != nil {
		c.RaiseKill = k.Cluster.RaiseKill
	}
	return order.New(c)
}

// killerCatalog is an order.Catalog that knows only KillerConfig.ServedBy.
type killerCatalog struct {
	order.EmptyCatalog
	servedBy func(node string) []string
}

func (c killerCatalog) ServedBy(node string) []string { return c.servedBy(node) }

// recorder implements order.Recorder with the functions of a KillerConfig.
type recorder struct{ *Killer }

func (r recorder) Killed(req api.KillRequest, res api.KillResult, by api.Caller, err error) error {
	return r.Record(req, res, by, err)
}

func (r recorder) Ordered(api.KillRequest, api.KillResult, api.Caller, session.End) {} // a Killer only kills

func (r recorder) LockOrdered(action string, l api.Lock, res api.KillResult, by api.Caller, reason string) error {
	return r.RecordLock(action, l, res.Nodes, by, reason)
}
