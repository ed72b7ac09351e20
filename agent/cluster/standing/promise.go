// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/fanout"
	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// This file makes promises. Package quorum has the rules.

const (
	handOnPeers   = 3
	handOnTimeout = 4 * time.Second
	handOnPause   = 20 * time.Millisecond
)

// AnnounceStop publishes that this node stops, with a promise if it can make one. Ready says whether it has served
// until now.
func (k *Keeper) AnnounceStop(ready bool) {
	current := ready && k.hasAllOrders()
	k.stopping.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), handOnTimeout)
	defer cancel()
	k.Publish() // nodes that stop together must not wait for each other
	members := k.promiseTo()
	canPromise := current && members != nil && k.handOn(ctx)

	leftovers := k.cfg.Agent.Leftovers()
	k.signing.Lock()
	k.leftovers = leftovers
	k.signing.Unlock()

	if canPromise && k.couldReturn(members) {
		if err := k.promise(members); err != nil {
			k.cfg.Log.Error("shutdown not recorded: kills will wait for this node until it is running again", "error", err)
		}
	}
	k.spread(context.Background(), k.ownRecord())
}

// couldReturn reports whether enough members run to keep a promise. If not, a plain restart would never serve again.
func (k *Keeper) couldReturn(members []string) bool {
	return quorum.KeepsPromise(string(k.self), members, roster.IDs(k.members.Reachable()))
}

// promiseTo returns the members for a promise, or nil if this node makes none.
func (k *Keeper) promiseTo() (ids []string) {
	for _, m := range k.members.All() {
		ids = append(ids, string(m.ID))
	}
	if len(ids) < quorum.MinMembers || k.cfg.StartAlone || k.members.OwnRemoval() != nil {
		return nil
	}
	return ids
}

// handOn gives all sessions to a node that stays, because a kill by group must find them. It reports whether that has
// worked, and the last connection has ended.
func (k *Keeper) handOn(ctx context.Context) bool {
	for ; ctx.Err() == nil; wait.For(ctx, handOnPause) {
		staying := slices.DeleteFunc(k.members.Reachable(), func(m roster.Member) bool { return k.records.get(m.ID).Stopped })
		if len(staying) == 0 {
			return false
		}
		if k.cfg.Table.Connections() == 0 && k.handOnToAny(ctx, staying) {
			return true
		}
	}
	return false
}

// handOnToAny tries several nodes at once, because one may have failed a moment ago.
func (k *Keeper) handOnToAny(ctx context.Context, staying []roster.Member) bool {
	rand.Shuffle(len(staying), func(i, j int) { staying[i], staying[j] = staying[j], staying[i] })
	try := func(ctx context.Context, m roster.Member) (bool, error) { return k.handOnTo(ctx, m.ID), nil }

	for taken := range fanout.Each(ctx, staying[:min(len(staying), handOnPeers)], try) {
		if taken.Answer {
			return true
		}
	}
	return false
}

// handOnTo repeats, because the node can be busy with another comparison, or still catch up.
func (k *Keeper) handOnTo(ctx context.Context, id roster.ID) bool {
	for ; ctx.Err() == nil && !k.records.get(id).Stopped; wait.For(ctx, handOnPause) {
		if k.engine.Compare(ctx, string(id)) != nil {
			continue
		}
		if reply, err := k.askRecords(ctx, id, recordsRequest{}); err == nil && reply.Current {
			return true
		}
	}
	return false
}

func (k *Keeper) promise(members []string) error {
	k.signing.Lock()
	defer k.signing.Unlock()
	c := k.records.get(k.self).claims
	c.Version++
	c.Stopped, c.Passable, c.Promise = true, true, members
	c.Leftovers = k.leftovers
	own, err := seal(k.cfg.Identity, c)
	if err != nil {
		return err
	}
	return k.records.store(own)
}

// Leftovers returns what the stopped members have published of Agent.Leftovers. A member with a promise has an entry
// even if it has left nothing.
func (k *Keeper) Leftovers() map[roster.ID][]byte {
	all := map[roster.ID][]byte{}
	for _, m := range k.members.Others() {
		if r := k.records.get(m.ID); r.MayBePassed() || len(r.Leftovers) > 0 {
			all[m.ID] = r.Leftovers
		}
	}
	return all
}

// View returns what package quorum needs to know of this node.
func (k *Keeper) View() quorum.View {
	self := string(k.self)
	return quorum.View{Self: self, Witness: k.isWitness(), Running: append(roster.IDs(k.members.Reachable()), self)}
}

// FactsOf returns what package quorum needs to know of another member, or of one that was just removed.
func (k *Keeper) FactsOf(id roster.ID) quorum.Member {
	facts := k.LastKnownStateOf(id).Facts
	if r := k.records.get(id); r.id != "" {
		facts = r.facts()
	}

	facts.ID = string(id)
	facts.Lapsed = k.testify(id)
	return facts
}
