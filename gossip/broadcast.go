// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/hashicorp/memberlist"
)

// Limits of broadcasts.
const (
	MaxBroadcast  = 1000 // bytes: must fit into a packet
	maxBroadcasts = 1024 // waiting to be sent
	castBacklog   = 4096 // waiting for the handler
	keySize       = 8
)

// broadcasts sends messages to all members by gossip: each member passes on new messages a few times.
type broadcasts struct {
	cluster  *Cluster
	queue    memberlist.TransmitLimitedQueue
	incoming chan broadcast
}

func newBroadcasts(c *Cluster) *broadcasts {
	b := &broadcasts{cluster: c, incoming: make(chan broadcast, castBacklog)}
	b.queue.RetransmitMult = retransmitMult
	b.queue.NumNodes = func() int { return c.list.NumMembers() }
	return b
}

// Broadcast sends data to all members by gossip. It may miss some of them. A later message with the same key replaces an
// earlier one that still waits to be sent. Broadcast copies data.
func (c *Cluster) Broadcast(key string, data []byte) error {
	if len(data) > MaxBroadcast {
		return fmt.Errorf("broadcast of %d bytes: at most %d fit", len(data), MaxBroadcast)
	}
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(key)) // a hash takes everything
	c.cast.send(append(hash.Sum(make([]byte, 0, keySize+len(data))), data...))
	return nil
}

func (b *broadcasts) send(m broadcast) {
	b.queue.QueueBroadcast(m)
	b.cluster.rest.stir()
	if b.queue.NumQueued() > maxBroadcasts {
		b.queue.Prune(maxBroadcasts)
		b.cluster.cfg.Counts.Inc(EventBroadcastFull)
	}
}

// work passes received broadcasts to the handler, and sends new ones on.
func (b *broadcasts) work(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-b.incoming:
			if b.cluster.cfg.Handler.Gossiped(slices.Clone(m.data())) { // a copy, because the handler owns it
				b.send(m)
			}
		}
	}
}

// broadcast is a memberlist.NamedBroadcast: a hash of its key, then its data.
type broadcast []byte

// parseBroadcast returns a copy of b as a broadcast.
func parseBroadcast(b []byte) (broadcast, error) {
	if len(b) < keySize || len(b) > keySize+MaxBroadcast {
		return nil, errMalformed
	}
	return slices.Clone(b), nil
}

func (b broadcast) data() []byte    { return b[keySize:] }
func (b broadcast) Name() string    { return string(b[:keySize]) }
func (b broadcast) Message() []byte { return b }
func (b broadcast) Finished()       {}
func (b broadcast) Invalidates(other memberlist.Broadcast) bool {
	named, ok := other.(memberlist.NamedBroadcast)
	return ok && named.Name() == b.Name()
}

// delegate implements memberlist.Delegate.
type delegate struct{ *Cluster }

func (d delegate) NodeMeta(int) []byte { return *d.meta.Load() }

func (d delegate) NotifyMsg(data []byte) {
	m, err := parseBroadcast(data)
	if err != nil {
		d.cfg.Counts.Inc(EventMalformed)
		return
	}
	select {
	case d.cast.incoming <- m:
	default:
		d.cfg.Counts.Inc(EventGossipFull)
	}
}

func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	// A node whose probes fail takes longer than restAfter for them.
	if limit == gossipLimit && d.rest.calm() && d.cast.queue.NumQueued() == 0 && d.list.GetHealthScore() == 0 {
		d.rest.wait(d.wire.ctx.Done())
	}
	return d.cast.queue.GetBroadcasts(overhead, limit)
}

func (delegate) LocalState(bool) []byte        { return nil }
func (delegate) MergeRemoteState([]byte, bool) {}
