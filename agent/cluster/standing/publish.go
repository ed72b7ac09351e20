// SPDX-License-Identifier: Apache-2.0

package standing

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/quorum"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// spreadTimeout limits the wait for a member that gets a new record.
const spreadTimeout = 3 * time.Second

// OffersChanged is called when the members or their records have changed. It does not block.
func (k *Keeper) OffersChanged() {
	wait.Wake(k.leasing)
	k.cfg.Agent.OffersChanged()
}

// Publish reads Agent.Offer again, and spreads it if it has changed. It does not block.
func (k *Keeper) Publish() {
	wait.Wake(k.publishing)
	wait.Wake(k.leasing)
}

// publish sends each new record of this node to the other members, until ctx is done.
func (k *Keeper) publish(ctx context.Context) {
	var sending sync.WaitGroup
	defer sending.Wait()
	var sent quorum.Stamp
	for {
		if own := k.ownRecord(); own.stamp != sent {
			sent = own.stamp
			sending.Go(func() { k.spread(ctx, own) }) // a silent member must not delay the next record
		}
		select {
		case <-ctx.Done():
			return
		case <-k.publishing:
		}
	}
}

// ownRecord brings the record of this node up to date, and returns it. The new one also replaces a record from before
// a restore, once another node has returned that.
func (k *Keeper) ownRecord() Record {
	k.signing.Lock()
	defer k.signing.Unlock()
	last := k.records.get(k.self)
	if last.Passable && k.stopping.Load() || !k.fetched.Load() && !k.engine.Ready() {
		return last // its last word; or the others may have a promise that a restore has undone here
	}
	c := claims{Version: last.Version, Name: k.members.Self().Name, Addr: k.addr, Offer: k.offer(),
		Stopped: k.stopping.Load(), StopsIfRemoved: !k.cfg.ServeRemoved, Leftovers: k.leftovers,
		Role: RoleOf(k.cfg.Identity.Status().Authority)}
	c.HasStrict = len(k.cfg.Partition.StrictKeys())+len(k.cfg.Partition.DefaultKeys()) > 0
	if !k.catchUp.done.Load() {
		c.Promise = last.Promise
	}
	if reflect.DeepEqual(c, last.claims) {
		return last
	}
	c.Version = max(last.Version+1, k.cfg.Clock.Wall().UnixMilli())
	own, err := seal(k.cfg.Identity, c)
	if err != nil {
		k.retryLog.Error(k.cfg.Log, "the record of this node is not published", "error", err)
		return last
	}
	k.records.put(own)
	k.Publish()
	return own
}

func (k *Keeper) offer() []byte {
	data := k.cfg.Agent.Offer()
	if len(data) > MaxOffer {
		k.retryLog.Error(k.cfg.Log, "too many services: other nodes do not list them",
			"bytes", len(data), "limit", MaxOffer)
		return nil
	}
	return append([]byte(nil), data...) // nil if it is empty, as after decoding
}

// spread sends a record to all members that answer. A comparison brings it to the others.
func (k *Keeper) spread(ctx context.Context, r Record) {
	ctx, cancel := context.WithTimeout(ctx, spreadTimeout)
	defer cancel()

	askRecords.Tell(ctx, k.cfg.Fanout, k.members.Reachable(), recordsRequest{Give: []sealed{r.sealed}})
}

// RoleOf returns the role that operators see.
func RoleOf(authority bool) string {
	if authority {
		return api.RoleAuthority
	}
	return api.RoleMember
}
