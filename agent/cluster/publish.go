// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"reflect"
	"sync"

	"github.com/curfew-proxy/curfew/agent/internal/quorum"
	"github.com/curfew-proxy/curfew/agent/replication"
)

// Offer is what another member has published.
type Offer struct {
	ID, Name  string
	Reachable bool   // it is not known to be down
	Data      []byte // its Config.Offer; nil without a record. It is shared, and must not be modified.
}

// Offers returns the offers of all other members in any state, by ID. There are none before Join, and for a nil Node.
func (n *Node) Offers() (list []Offer) {
	if n == nil || !n.opened.Load() {
		return nil
	}
	for _, m := range n.members.Members() {
		if m.Name != n.self() {
			list = append(list, Offer{ID: m.Name, Name: n.nameOf(m.Name), Data: n.records.get(m.Name).Offer,
				Reachable: mayAnswer(replication.MemberState(m.State))})
		}
	}
	return list
}

func (n *Node) offersChanged() {
	wake(n.leasing)
	if n.cfg.OffersChanged != nil {
		n.cfg.OffersChanged()
	}
}

// Publish reads Config.Offer again, and spreads it if it has changed. It does not block, and does nothing for a nil Node.
func (n *Node) Publish() {
	if n != nil {
		wake(n.publishing)
		wake(n.leasing)
	}
}

// publish sends each new record of this node to the other members, until ctx is done.
func (n *Node) publish(ctx context.Context) error {
	var sending sync.WaitGroup
	defer sending.Wait()
	var sent quorum.Stamp
	for {
		if own := n.ownRecord(); own.stamp != sent {
			sent = own.stamp
			sending.Go(func() { n.spread(ctx, own) }) // a silent member must not delay the next record
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.publishing:
		}
	}
}

// ownRecord brings the record of this node up to date, and returns it. The new one also replaces a record from before
// a restore, once another node has returned that.
func (n *Node) ownRecord() record {
	n.signing.Lock()
	defer n.signing.Unlock()
	last := n.records.get(n.self())
	if last.Passable && n.stopping.Load() || !n.fetched.Load() && !n.engine.Ready() {
		return last // its last word; or the others may have a promise that a restore has undone here
	}
	c := claims{Version: last.Version, Name: n.cfg.Name, Addr: n.advertised.String(), Offer: n.offer(),
		Stopped: n.stopping.Load(), StopsIfRemoved: !n.cfg.ServeRemoved, Leftovers: n.leftovers,
		Role: roleOf(n.cfg.Identity.Status().Authority)}
	if !n.catchUp.done.Load() {
		c.Promise = last.Promise
	}
	if reflect.DeepEqual(c, last.claims) {
		return last
	}
	c.Version = max(last.Version+1, n.cfg.Clock.Wall().UnixMilli())
	own, err := seal(n.cfg.Identity, c)
	if err != nil {
		n.cfg.Log.Error("the record of this node is not published", "error", err)
		return last
	}
	n.records.put(own)
	n.Publish()
	return own
}

func (n *Node) offer() []byte {
	if n.cfg.Offer == nil {
		return nil
	}
	data := n.cfg.Offer()
	if len(data) > MaxOffer {
		n.cfg.Log.Error("too many services: other nodes do not list them", "bytes", len(data), "limit", MaxOffer)
		return nil
	}
	return append([]byte(nil), data...) // nil if it is empty, as after decoding
}

// spread sends a record to all members that answer.
func (n *Node) spread(ctx context.Context, r record) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var sending sync.WaitGroup
	for _, m := range n.members.Members() {
		if m.Name != n.self() && mayAnswer(replication.MemberState(m.State)) && metaOf(m).Records {
			sending.Go(func() {
				_, _ = n.askRecords(ctx, m.Name, recordsRequest{Give: []sealed{r.sealed}}) // or a comparison brings it
			})
		}
	}
	sending.Wait()
}
