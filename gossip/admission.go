// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

const (
	candidatePeriod  = 100 * time.Millisecond // between checks of the links
	connectPeriod    = time.Second            // between attempts to connect to a candidate
	candidateTimeout = 15 * time.Second       // until a candidate counts as a phantom
	maxCandidates    = 256                    // at a time, because a compromised member can invent names
)

// kindConnect is the kind of an empty packet. The carrier makes a link in order to send it.
const kindConnect byte = 0

// candidate is a node that a member has announced. It becomes a member when a link to it is up, because only the link proves
// its name.
type candidate struct {
	addr      string
	since     time.Time
	connected time.Time // the last attempt to connect
}

// admission implements memberlist.AliveDelegate.
//
//	announced ──no link──> candidate ──link up──> push/pull with it ──announced──> member
//	                          └──15 s──> phantom
//
// A member stays a member while its link is down. Memberlist decides whether it is alive.
type admission struct{ *Cluster }

func (a admission) NotifyAlive(n *memberlist.Node) error {
	addr := addrOfNode(n)
	switch {
	case n.Name == a.cfg.Name:
		return nil
	case n.Name == "" || len(n.Name) > mesh.MaxName:
		return fmt.Errorf("a name of %d bytes", len(n.Name))
	case a.cfg.Removed(n.Name):
		return fmt.Errorf("node %s was removed", n.Name)
	case a.isMember(n.Name, addr), a.cfg.Carrier.Up(n.Name):
		return nil
	}
	a.connect(n.Name, addr)
	return fmt.Errorf("there is no link to node %s at %s yet", n.Name, addr)
}

func (c *Cluster) isMember(name, addr string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	k, ok := c.known[name]
	return ok && k.state == Alive && k.addr == addr
}

// connect makes the carrier connect to a candidate.
func (c *Cluster) connect(name, addr string) {
	now := time.Now()
	c.mu.Lock()
	n, ok := c.candidates[name]
	if !ok && len(c.candidates) >= maxCandidates {
		c.mu.Unlock()
		return
	}
	if !ok {
		n.since = now
	}
	due := n.addr != addr || now.Sub(n.connected) >= connectPeriod
	n.addr = addr
	if due {
		n.connected = now
	}
	c.candidates[name] = n
	c.mu.Unlock()
	if due {
		_ = c.cfg.Carrier.Send(mesh.Peer{Name: name, Addr: addr}, kindConnect, []byte{0}) // it is sent again
	}
	wait.Wake(c.announced)
}

// admit makes candidates members, until ctx is done.
func (c *Cluster) admit(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.announced:
		}
		for c.admitLinked(ctx) {
			if !wait.For(ctx, candidatePeriod) {
				return
			}
		}
	}
}

// admitLinked joins one of the candidates with a link, which then announces the others again. It drops candidates without a
// link after a time. It reports whether there were candidates.
func (c *Cluster) admitLinked(ctx context.Context) bool {
	now := time.Now()
	c.mu.Lock()
	list := maps.Clone(c.candidates)
	maps.DeleteFunc(c.candidates, func(_ string, n candidate) bool { return now.Sub(n.since) > candidateTimeout })
	c.mu.Unlock()
	joined, phantoms, example := false, 0, ""
	for name, n := range list {
		switch {
		case c.cfg.Carrier.Up(name):
			if !joined {
				joined = true
				c.join(ctx, mesh.Peer{Name: name, Addr: n.addr})
				c.mu.Lock()
				delete(c.candidates, name)
				c.mu.Unlock()
			}
		case now.Sub(n.since) > candidateTimeout:
			c.cfg.Counts.Inc(EventPhantom)
			phantoms, example = phantoms+1, name
		default:
			c.connect(name, n.addr)
		}
	}
	if phantoms > 0 {
		c.retryLog.Warn(c.cfg.Log, "some announced nodes can't be reached under their names",
			"nodes", phantoms, "example", example)
	}
	return len(list) > 0
}
