// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/internal/quorum"
)

// knowledge is not current for a new member that the lease does not name yet: an order that passes this node over
// might not know of that member.
func (n *Node) knowledge() quorum.Knowledge {
	return quorum.Knowledge{Witness: n.isWitness(), Current: n.hasAllOrders() && n.lease.names(n.memberIDs())}
}

func (n *Node) isWitness() bool { return n.catchUp.done.Load() || !n.isBehind() }

func (n *Node) hasAllOrders() bool {
	return n.isWitness() && (n.catchUp.done.Load() || !n.hasPromised()) && !n.stopping.Load() && n.lease.holds(1)
}

func (n *Node) hasPromised() bool { return n.records.get(n.self()).Promise != nil }

// catchUp is the progress of a node after its start.
type catchUp struct {
	done atomic.Bool

	mu       sync.Mutex
	compared map[string]quorum.Knowledge // by ID
}

// announceReturn has another node store that this one runs. Call done after the comparison that follows.
func (n *Node) announceReturn(ctx context.Context, id string) (done func(), err error) {
	if n.catchUp.done.Load() {
		return func() {}, nil
	}
	reply, err := n.askRecords(ctx, id, recordsRequest{Stamps: []string{n.self()}, Store: true})
	if isUnknownRequest(err) {
		reply.Current, err = true, nil // no order passes an earlier release over
	}
	own := n.records.get(n.self())
	reply.Witness = reply.Witness && !own.Passable && reply.Index[own.id] == own.stamp
	return func() {
		n.catchUp.mu.Lock()
		defer n.catchUp.mu.Unlock()
		n.catchUp.compared[id] = reply.Knowledge
	}, err
}

func (n *Node) progress() quorum.CatchUp {
	n.catchUp.mu.Lock()
	compared := maps.Clone(n.catchUp.compared)
	n.catchUp.mu.Unlock()

	return quorum.CatchUp{Self: n.self(), Members: n.memberIDs(), Promise: n.records.get(n.self()).Promise,
		Behind: n.isBehind(), TooFew: !n.metAll(compared), Compared: compared}
}

// hasCaughtUp is replication.Config.CaughtUp.
func (n *Node) hasCaughtUp() bool {
	if n.catchUp.done.Load() {
		return true
	}
	if !n.progress().Done() {
		return false
	}

	n.catchUp.done.Store(true)
	n.Publish()
	return true
}

// BreaksPromise reports whether start_alone makes this node serve although orders may have passed it over. The caller
// must then drop the stored sessions that are live. It may be called before Join, and returns false for a nil Node.
func (n *Node) BreaksPromise() bool {
	if n == nil || !n.cfg.StartAlone {
		return false
	}
	stored, _ := n.records.read()    // see loadRecords
	bound, _ := readTerms(n.cfg.Dir) // see loadLease
	return len(bound) > 0 || slices.ContainsFunc(stored, func(s sealed) bool {
		r, err := s.open(n.cfg.Identity)
		return err == nil && r.id == n.self() && r.Promise != nil
	})
}

// catchUpWarnings tells operators why this node may lack orders. CatchingUp says what to do.
func (n *Node) catchUpWarnings() []string {
	switch {
	case n.catchUp.done.Load(), n.forming() != nil:
	case n.isBehind():
		return []string{"this node has just joined or was restored, so start_alone has no effect"}
	case n.hasPromised() && n.engine.Ready():
		return []string{"this node serves because of start_alone, but may lack kills and locks: start the other nodes"}
	case n.hasPromised():
		return []string{"kills may have passed this node over, so it waits for half of the members at its stop"}
	}
	return nil
}
