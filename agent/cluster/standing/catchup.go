// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
)

// knowledge is not current for a new member that the lease does not name yet: an order that passes this node over
// might not know of that member.
func (k *Keeper) knowledge() quorum.SyncStatus {
	return quorum.SyncStatus{Witness: k.isWitness(), Current: k.hasAllOrders() && k.lease.names(k.memberIDs())}
}

func (k *Keeper) isWitness() bool { return k.catchUp.done.Load() || !k.IsBehind() }

func (k *Keeper) hasAllOrders() bool {
	return k.isWitness() && (k.catchUp.done.Load() || !k.HasPromised()) && !k.stopping.Load() && k.lease.holds(1)
}

// HasPromised reports whether this node has yet to catch up after a promise.
func (k *Keeper) HasPromised() bool { return k.records.get(k.self).Promise != nil }

// catchUp is the progress of a node after its start.
type catchUp struct {
	done atomic.Bool

	mu       sync.Mutex
	compared map[string]quorum.SyncStatus // by ID
}

// announceReturn has another node store that this one runs. Call done after the comparison that follows.
func (k *Keeper) announceReturn(ctx context.Context, id roster.ID) (done func(), err error) {
	if k.catchUp.done.Load() {
		return func() {}, nil
	}
	reply, err := k.askRecords(ctx, id, recordsRequest{Stamps: []string{string(k.self)}, Store: true})
	own := k.records.get(k.self)
	reply.Witness = reply.Witness && !own.Passable && reply.Index[string(own.id)] == own.stamp
	return func() {
		k.catchUp.mu.Lock()
		defer k.catchUp.mu.Unlock()
		k.catchUp.compared[string(id)] = reply.SyncStatus
	}, err
}

// Progress returns how far this node has caught up since its start.
func (k *Keeper) Progress() quorum.CatchUp {
	k.catchUp.mu.Lock()
	compared := maps.Clone(k.catchUp.compared)
	k.catchUp.mu.Unlock()

	return quorum.CatchUp{Self: string(k.self), Members: k.memberIDs(), Promise: k.records.get(k.self).Promise,
		Behind: k.IsBehind(), TooFew: !k.metAll(compared), Compared: compared}
}

// IsCaughtUp reports whether HasCaughtUp has ever returned true.
func (k *Keeper) IsCaughtUp() bool { return k.catchUp.done.Load() }

// HasCaughtUp is replication.Host.HasCaughtUp.
func (k *Keeper) HasCaughtUp() bool {
	if k.catchUp.done.Load() {
		return true
	}
	if !k.Progress().Done() {
		return false
	}

	k.catchUp.done.Store(true)
	k.Publish()
	return true
}

// BreaksPromise reports whether start_alone makes this node serve although orders may have passed it over. It may be
// called before Load.
func (k *Keeper) BreaksPromise() bool {
	if !k.cfg.StartAlone {
		return false
	}
	stored, _ := k.records.read()    // see loadRecords
	bound, _ := readTerms(k.cfg.Dir) // see loadLease
	return len(bound) > 0 || slices.ContainsFunc(stored, func(s sealed) bool {
		r, err := s.open(k.cfg.Identity)
		return err == nil && r.id == k.self && r.Promise != nil
	})
}

// Warnings tells operators why this node may lack orders.
func (k *Keeper) Warnings() []string {
	switch {
	case k.catchUp.done.Load(), k.IsForming():
	case k.IsBehind():
		return []string{"this node just joined or was restored, so start_alone has no effect"}
	case k.HasPromised() && k.engine.Ready():
		return []string{"this node is serving because of start_alone, but may be missing kills and locks; " +
			"start the other nodes"}
	case k.HasPromised():
		return []string{"kills may have skipped this node, so it's waiting for half of the nodes that were in the " +
			"cluster when it stopped"}
	}
	return nil
}

// IsForming reports whether this node waits for a member that serves, or for all nodes of Config.Size.
func (k *Keeper) IsForming() bool { return k.cfg.Size > 0 && !k.isWitness() }

// metAll reports whether this node has compared its sessions with enough members to begin a cluster.
func (k *Keeper) metAll(compared map[string]quorum.SyncStatus) bool {
	names := map[string]bool{}
	for _, m := range k.members.All() {
		if _, met := compared[string(m.ID)]; met || m.ID == k.self {
			names[strings.ToLower(m.Name)] = true
		}
	}
	return len(names) >= k.cfg.Size
}

// StartsAlone reports whether this node serves without a comparison. Running is the number of other members that were
// not stopped when it last ran.
func (k *Keeper) StartsAlone(running int) bool {
	if len(k.members.Others()) == 0 && !k.IsForming() {
		k.ClearBehind() // there is nobody to ask
		k.catchUp.done.Store(true)
	} else if k.HasPromised() && !k.cfg.StartAlone {
		return false
	}
	return (k.cfg.StartAlone || running == 0) && !k.IsBehind()
}
