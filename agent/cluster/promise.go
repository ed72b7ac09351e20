// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/internal/quorum"
	"github.com/curfew-proxy/curfew/agent/internal/roster"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/gossip"
)

// This file makes promises and collects their witnesses. Package quorum has the rules.

const (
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
	members := n.promiseTo()
	canPromise := current && members != nil && n.handOn(ctx)

	leftovers := n.ownLeftovers()
	n.signing.Lock()
	n.leftovers = leftovers
	n.signing.Unlock()

	if canPromise && n.couldReturn(members) {
		if err := n.promise(members); err != nil {
			n.cfg.Log.Error("the stop is not stored: kills wait for this node until it runs again", "error", err)
		}
	}
	n.spread(context.Background(), n.ownRecord())
}

// couldReturn reports whether enough members run to keep a promise. If not, a plain restart would never serve again.
func (n *Node) couldReturn(members []string) bool {
	return quorum.KeepsPromise(n.self(), members, n.Reachable())
}

// promiseTo returns the members for a promise, or nil if this node makes none.
func (n *Node) promiseTo() (ids []string) {
	for _, m := range n.members.Members() {
		if n.records.get(m.Name).id == "" && !metaOf(m).Records {
			return nil // an earlier release cannot witness the return
		}
		ids = append(ids, m.Name)
	}
	if len(ids) < quorum.MinMembers || n.cfg.StartAlone || n.Removal() != nil {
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
	c.Leftovers = n.leftovers
	own, err := seal(n.cfg.Identity, c)
	if err != nil {
		return err
	}
	return n.records.store(own)
}

func (n *Node) ownLeftovers() []byte {
	if n.cfg.Leftovers == nil {
		return nil
	}
	return n.cfg.Leftovers()
}

// Leftovers returns what the stopped members have published of Config.Leftovers, by name. A member with a promise has
// an entry even if it has left nothing. A nil Node has none.
func (n *Node) Leftovers() map[string][]byte {
	if n == nil {
		return nil
	}

	all := map[string][]byte{}
	for m, leftovers := range n.leftoversByMember() {
		all[m.Name] = append(all[m.Name], leftovers...)
	}
	return all
}

func (n *Node) leftoversByMember() map[roster.Member][]byte {
	if n == nil {
		return nil
	}

	all := map[roster.Member][]byte{}
	for _, id := range n.memberIDs() {
		if r := n.records.get(id); id != n.self() && (r.passable() || len(r.Leftovers) > 0) {
			all[n.memberOf(id)] = r.Leftovers
		}
	}
	return all
}

// voidPromise withdraws the promise of a member that runs an earlier release now, which does not keep it.
func (n *Node) voidPromise(m gossip.Member) {
	if r := n.records.get(m.Name); r.passable() && m.State == gossip.Alive && !metaOf(m).Records {
		n.learnRecords([]sealed{{Statement: r.sealed.Statement, Void: true}})
	}
}

// view returns what package quorum needs to know of this node.
func (n *Node) view() quorum.View {
	return quorum.View{Self: n.self(), Witness: n.isWitness(), Running: append(n.Reachable(), n.self())}
}

// factsOf returns what package quorum needs to know of another member, or of one that was just removed.
func (n *Node) factsOf(id string) quorum.Member {
	facts := n.lastWords.get(id).facts
	if r := n.records.get(id); r.id != "" {
		facts = r.facts()
	}

	facts.ID = id
	facts.Lapsed = n.testify(id)
	return facts
}

// hearWitnesses asks about the members that are missing from an order, and marks those that it passes over. All other
// nodes have stored the order.
func (n *Node) hearWitnesses(ctx context.Context, nodes []replication.Node, missing []peer) {
	var facts []quorum.Member
	var ids []string
	for _, p := range missing {
		facts = append(facts, n.factsOf(p.ID))
		ids = append(ids, p.ID)
	}

	known := []string{n.self()}
	var others []string
	for _, x := range nodes {
		known = append(known, x.Name)
		if !slices.Contains(ids, x.Name) {
			others = append(others, x.Name)
		}
	}
	replies := n.stampsAt(ctx, others, ids)

	view := n.view()
	view.Known = known
	for i, m := range facts {
		m.Lapsed = n.testify(m.ID) // it may have renewed its lease meanwhile
		for _, id := range slices.Concat(m.Promise, m.Lapsed.Members) {
			if n.IsRemoved(id) {
				view.Known = append(view.Known, id)
			}
		}

		missing[i].Stopped = missing[i].Stopped || m.Passable
		missing[i].lapsed = !m.Passable
		missing[i].passed = view.Passes(m, replies)
	}
}

// stampsAt asks nodes for their stamps and testimonies about some members. It returns the answers by ID.
func (n *Node) stampsAt(ctx context.Context, nodes, members []string) map[string]quorum.Reply {
	seen := map[string]quorum.Reply{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, id := range nodes {
		asking.Go(func() {
			if reply, err := n.askRecords(ctx, id, recordsRequest{Stamps: members}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				seen[id] = quorum.Reply{Witness: reply.Witness, Stamps: reply.Index, Lapsed: reply.Lapsed}
			}
		})
	}
	asking.Wait()
	return seen
}
