// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/gossip"
)

// An order need not wait for a member that has promised to catch up before it serves again. test/model/members.pml
// shows that each of these rules is needed:
//
//  1. A member that stops stores its promise, and only then publishes it. The promise lists the members of that moment.
//  2. An order passes the member over if a majority of that list has stored the order, and afterwards still has the
//     promise as the member's latest record. Later joins and removals do not change the list.
//  3. The member returns by giving other nodes a new record, and afterwards comparing sessions with them. It serves when
//     the rest of the list is no majority. So it either learns the order, or the order waits for it.
//
// lease.go has the rules for a silent member.

const (
	minPromising  = 3 // members; one of two is no majority
	handOnPeers   = 3
	handOnTimeout = 4 * time.Second
	handOnPause   = 20 * time.Millisecond
)

// announceStop publishes that this node stops, with a promise if it can make one.
func (n *Node) announceStop() {
	current := n.Ready() == nil && n.hasAllOrders()
	n.stopping.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), handOnTimeout)
	defer cancel()
	n.Publish() // nodes that stop together must not wait for each other
	if members := n.promiseTo(); current && members != nil && n.handOn(ctx) && n.couldReturn(members) {
		if err := n.promise(members); err != nil {
			n.cfg.Log.Error("the stop is not stored: kills wait for this node until it runs again", "error", err)
		}
	}
	n.spread(context.Background(), n.ownRecord())
}

// couldReturn reports whether enough members run to keep a promise. If not, a plain restart would never serve again.
func (n *Node) couldReturn(members []string) bool {
	running := n.Reachable()
	return !isMajority(members, n.self(), func(id string) bool { return !slices.Contains(running, id) })
}

// promiseTo returns the members for a promise, or nil if this node makes none.
func (n *Node) promiseTo() (ids []string) {
	for _, m := range n.members.Members() {
		if n.records.get(m.Name).id == "" && !metaOf(m).Records {
			return nil // an earlier release cannot witness the return
		}
		ids = append(ids, m.Name)
	}
	if len(ids) < minPromising || n.cfg.StartAlone || n.Removal() != nil {
		return nil
	}
	return ids
}

// handOn gives all sessions to a node that stays, because a kill by group must find them. It reports whether that has
// worked, and the last connection has ended.
func (n *Node) handOn(ctx context.Context) bool {
	for ; ctx.Err() == nil; pause(ctx, handOnPause) {
		staying := slices.DeleteFunc(n.members.Members(), func(m gossip.Member) bool {
			return m.Name == n.self() || !mayAnswer(replication.MemberState(m.State)) || n.records.get(m.Name).Stopped
		})
		if len(staying) == 0 {
			return false
		}
		if n.cfg.Table.Connections() == 0 && n.handOnToAny(ctx, staying) {
			return true
		}
	}
	return false
}

// handOnToAny tries several nodes at once, because one may have failed a moment ago.
func (n *Node) handOnToAny(ctx context.Context, staying []gossip.Member) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var trying sync.WaitGroup
	var taken atomic.Bool
	for _, i := range rand.Perm(len(staying))[:min(len(staying), handOnPeers)] {
		trying.Go(func() {
			if n.handOnTo(ctx, staying[i].Name) {
				taken.Store(true)
				cancel()
			}
		})
	}
	trying.Wait()
	return taken.Load()
}

// handOnTo repeats, because the node can be busy with another comparison, or still catch up.
func (n *Node) handOnTo(ctx context.Context, id string) bool {
	for ; ctx.Err() == nil && !n.records.get(id).Stopped; pause(ctx, handOnPause) {
		if n.engine.Compare(ctx, id) != nil {
			continue
		}
		if reply, err := n.askRecords(ctx, id, recordsRequest{}); err == nil && reply.Current {
			return true
		}
	}
	return false
}

func (n *Node) promise(members []string) error {
	n.signing.Lock()
	defer n.signing.Unlock()
	c := n.records.get(n.self()).claims
	c.Version++
	c.Stopped, c.Passable, c.Promise = true, true, members
	own, err := seal(n.cfg.Identity, c)
	if err != nil {
		return err
	}
	return n.records.store(own)
}

// voidPromise withdraws the promise of a member that runs an earlier release now, which does not keep it.
func (n *Node) voidPromise(m gossip.Member) {
	if r := n.records.get(m.Name); r.passable() && m.State == gossip.Alive && !metaOf(m).Records {
		n.learnRecords([]sealed{{Statement: r.sealed.Statement, Void: true}})
	}
}

// passOver sets passed for the missing members that an order need not wait for. All other nodes have stored the order.
func (n *Node) passOver(ctx context.Context, nodes []replication.Node, missing []peer) {
	promises := map[string]record{}
	var ids []string
	for _, p := range missing {
		promises[p.ID], ids = n.records.get(p.ID), append(ids, p.ID)
	}
	known, others := map[string]bool{n.self(): true}, []string(nil)
	for _, x := range nodes {
		known[x.Name] = true
		if !slices.Contains(ids, x.Name) {
			others = append(others, x.Name)
		}
	}
	seen := n.stampsAt(ctx, others, ids)
	for i, p := range missing {
		r, lapsed := promises[p.ID], n.testify(p.ID)
		voters, agrees := lapsed.Members, func(id string) bool { return seen[id].Lapsed[p.ID].equal(lapsed) }
		if r.passable() {
			voters, agrees = r.Promise, func(id string) bool { return seen[id].Index[p.ID] == r.stamp }
			missing[i].Stopped = true
		}
		unknown := slices.ContainsFunc(voters, func(id string) bool { return !known[id] && !n.IsRemoved(id) })
		missing[i].lapsed = !r.passable()
		missing[i].passed = !unknown && isMajority(voters, p.ID, func(id string) bool {
			return agrees(id) || id == n.self() && n.isWitness()
		})
	}
}

// majority is isMajority for the members in a promise.
func (r record) majority(holds func(id string) bool) bool { return isMajority(r.Promise, r.id, holds) }

// isMajority reports whether a condition holds for a majority of a list of members. The list's author never counts.
func isMajority(members []string, author string, holds func(id string) bool) bool {
	count := 0
	for _, id := range members {
		if id != author && holds(id) {
			count++
		}
	}
	return 2*count > len(members)
}

// stampsAt asks nodes for their stamps and testimonies about some members. It returns the answers of witnesses, by ID.
func (n *Node) stampsAt(ctx context.Context, nodes, members []string) map[string]recordsReply {
	seen := map[string]recordsReply{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, id := range nodes {
		asking.Go(func() {
			if reply, err := n.askRecords(ctx, id, recordsRequest{Stamps: members}); err == nil && reply.Witness {
				mu.Lock()
				defer mu.Unlock()
				seen[id] = reply
			}
		})
	}
	asking.Wait()
	return seen
}

// wouldPass reports whether orders pass a member over, as long as all reachable ones answer.
func (n *Node) wouldPass(id string) bool {
	voters := n.testify(id).Members
	if r := n.records.get(id); r.passable() {
		voters = r.Promise
	}
	if voters == nil {
		return false
	}
	running := append(n.Reachable(), n.self())
	runs := func(id string) bool { return slices.Contains(running, id) }
	return !runs(id) && isMajority(voters, id, runs)
}
