// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Memberlist alone never heals a long partition. So this node keeps trying to join missing members.
const (
	rejoinInterval = time.Second // plus or minus a quarter
	rejoinParallel = 3
	settling       = 10 * time.Second // after the start, in which the node also joins live members: gossip misses some
	leftInterval   = 10 * time.Second // between attempts at members that have left
	seedInterval   = 5 * time.Second  // between rounds if all seeds are members
	seedMemory     = time.Minute      // until a seed is joined again whose address belongs to no member
)

// rejoin joins dead members, until ctx is done. It also tries those that had left before this node started: two nodes
// that stop together each see the other one leave.
//
// Now and then, it tries other members that have left. One that is restored from a backup may know none of today's
// members, and would stay a cluster of its own.
func (c *Cluster) rejoin(ctx context.Context) {
	leftLongAgo := func(k known) bool { return k.state == Left && time.Since(k.since) >= leftInterval }
	var triedLeft time.Time

	c.repeat(ctx, func() time.Duration {
		some := pick(c.peers(func(k known) bool { return k.state == Dead }), rejoinParallel)
		some = append(some, pick(c.peers(func(k known) bool { return k.state == Left && k.since.Equal(c.started) }), 1)...)
		if time.Since(c.started) < settling {
			some = append(some, pick(c.peers(func(k known) bool { return k.state == Alive }), 1)...)
		}
		if left := c.peers(leftLongAgo); len(left) > 0 && time.Since(triedLeft) >= leftInterval {
			some = append(some, pick(left, 1)...)
			triedLeft = time.Now()
		}
		c.joinAll(ctx, some)
		return rejoinInterval
	})
}

// joinSeeds joins the nodes at the seeds, until ctx is done.
func (c *Cluster) joinSeeds(ctx context.Context) {
	answered := map[string]time.Time{}
	c.repeat(ctx, func() time.Duration {
		unknown := c.unknownSeeds(ctx, answered)
		for _, addr := range c.joinAll(ctx, pick(unknown, rejoinParallel)) {
			answered[addr] = time.Now()
		}
		if len(unknown) == 0 && !c.alone() {
			return seedInterval
		}
		return rejoinInterval
	})
}

// repeat calls round until ctx is done. round returns the time from its start to the next call.
func (c *Cluster) repeat(ctx context.Context, round func() time.Duration) {
	for {
		began := time.Now()
		next := round()
		next += rand.N(next/2) - next/4
		if !wait.For(ctx, max(next-time.Since(began), rejoinInterval/20)) {
			return
		}
	}
}

func (c *Cluster) alone() bool {
	return len(c.peers(func(k known) bool { return k.state == Alive })) == 0
}

// unknownSeeds returns the addresses of seeds that belong to no member. answered says when an address last answered.
func (c *Cluster) unknownSeeds(ctx context.Context, answered map[string]time.Time) []mesh.Peer {
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	ours := map[string]bool{c.cfg.Advertise.String(): true}
	for _, p := range c.peers(func(k known) bool { return k.state != Left }) {
		ours[p.Addr] = true
	}
	alone := c.alone()
	var list []mesh.Peer
	for _, addr := range c.resolveSeeds(ctx) {
		recent := !alone && time.Since(answered[addr]) < seedMemory // for example of a load balancer
		if !ours[addr] && !recent {
			list = append(list, mesh.Peer{Addr: addr})
		}
	}
	return list
}

// pick returns at most n of the peers, at random.
func pick(peers []mesh.Peer, n int) []mesh.Peer {
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	return peers[:min(len(peers), n)]
}

// joinAll joins peers at the same time, and returns the addresses of those that answered.
func (c *Cluster) joinAll(ctx context.Context, peers []mesh.Peer) (answered []string) {
	var trying sync.WaitGroup
	var mu sync.Mutex
	for _, p := range peers {
		trying.Go(func() {
			if c.join(ctx, p) {
				mu.Lock()
				answered = append(answered, p.Addr)
				mu.Unlock()
				c.cfg.Counts.Inc(EventRejoined)
			}
		})
	}
	trying.Wait()
	return answered
}

// join exchanges the lists of members with a peer. A silent peer takes twice streamTimeout at most.
func (c *Cluster) join(ctx context.Context, p mesh.Peer) bool {
	if ctx.Err() != nil {
		return false
	}
	target := p.Addr
	if p.Name != "" {
		target = p.Name + "/" + p.Addr // memberlist's syntax
	}
	if _, err := c.list.Join([]string{target}); err != nil {
		c.cfg.Log.Debug("not joined", "target", target, "error", err)
		return false
	}
	return true
}
