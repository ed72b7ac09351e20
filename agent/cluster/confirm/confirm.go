// SPDX-License-Identifier: Apache-2.0

// Package confirm determines which nodes stored a termination request, such as a kill or removal. A request is final
// once every node has stored it or promised to catch up (see package quorum). This package doesn't terminate anything
// or reach a verdict; it describes each node for api.Judge.
//
//	confirm.go    which nodes are missing
//	witnesses.go  which of those the request can skip
//	unknown.go    nodes that are only known to other nodes
//	unstored.go   nodes with disk errors
//	kill.go       the outcome of a kill on each node
//	removal.go    the same for a removal
package confirm

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/agent/cluster/standing"
	"github.com/curfew-proxy/curfew/internal/session"
)

// askTimeout limits the wait for one round of answers, where the caller has set no time.
const askTimeout = 3 * time.Second

// Engine is a *replication.Engine.
type Engine interface {
	Nodes() []replication.Node
	Kill(context.Context, []session.ID) []replication.NodeKill
	Confirm(ctx context.Context, since, until session.Instant) []string
	Unstored(within time.Duration) error
}

// Config is what a Confirmer needs.
type Config struct {
	Fanout   *fanout.Fanout
	Standing *standing.Keeper
	Clock    session.Clock
	Engine   Engine
}

// Confirmer waits for the members. It is safe for concurrent use.
type Confirmer struct {
	cfg      Config
	members  *roster.Roster
	standing *standing.Keeper
}

// New returns a Confirmer, and registers its handler.
func New(cfg Config) *Confirmer {
	c := &Confirmer{cfg: cfg, members: cfg.Fanout.Members, standing: cfg.Standing}
	askUnstored.Handle(cfg.Fanout, c.answerUnstored)
	return c
}

// missingNode is a member that may not have stored an order.
type missingNode struct {
	roster.Entry
	passed bool // the order need not wait for it
	lapsed bool // because of its lease, and not of a promise
}

func (c *Confirmer) missing(node string, stopped bool) missingNode {
	id := roster.ID(node)
	return missingNode{ID: id, Name: c.members.NameOf(id), Stopped: stopped}
}

// indexOf returns the place of a node in a list, or -1.
func indexOf(list []missingNode, node string) int {
	return slices.IndexFunc(list, func(p missingNode) bool { return p.ID == roster.ID(node) })
}

// memberOf returns a node in the state that the engine knows, which can be a moment behind the roster.
func (c *Confirmer) memberOf(x replication.Node) roster.Member {
	id := roster.ID(x.Name)
	return roster.Member{ID: id, Name: c.members.NameOf(id), State: roster.State(x.State)}
}

func mayAnswer(s replication.MemberState) bool {
	return roster.Member{State: roster.State(s)}.MayAnswer()
}

// confirmFunc returns the IDs of the members that have not stored what this node has ordered since an instant.
type confirmFunc func(ctx context.Context, since session.Instant) []string

// unconfirmed adds to a list the members that may not have stored the ends since an instant. Zero means that nothing has
// ended. It marks those that the order passes over.
func (c *Confirmer) unconfirmed(ctx context.Context, since session.Instant, confirm confirmFunc,
	list []missingNode) []missingNode {
	nodes := c.cfg.Engine.Nodes() // first, so that a node which appears meanwhile is unconfirmed or unknown
	if since != 0 {
		list = c.withNodes(list, confirm(ctx, since))
	}
	isAwaited := func(p missingNode) bool { return !c.standing.View().WouldPass(c.standing.FactsOf(p.ID)) }
	if slices.ContainsFunc(list, isAwaited) {
		return list
	}
	if len(list) > 0 {
		c.hearWitnesses(ctx, nodes, list)
	}

	unknown, silent := c.unknownMembers(ctx, nodes)
	list = c.withNodes(list, silent)
	for _, e := range unknown {
		list = append(list, missingNode{Entry: e})
	}
	return list
}

// minAskTime is the least time that members get for a question.
const minAskTime = time.Second

// withTimeToAsk returns the context for a question that follows an order's wait. A slow member may have used up the
// time of ctx, and the healthy ones must not count as silent for that.
func withTimeToAsk(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, hasDeadline := ctx.Deadline()
	isShort := hasDeadline && time.Until(deadline) < minAskTime
	if isShort && !errors.Is(ctx.Err(), context.Canceled) {
		return context.WithTimeout(context.WithoutCancel(ctx), minAskTime)
	}
	return context.WithCancel(ctx)
}

// withNodes adds the nodes that a list does not have yet.
func (c *Confirmer) withNodes(list []missingNode, ids []string) []missingNode {
	for _, id := range ids {
		if indexOf(list, id) < 0 {
			list = append(list, c.missing(id, false))
		}
	}
	return list
}
