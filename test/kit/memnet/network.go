// SPDX-License-Identifier: Apache-2.0

// Package memnet is a network in memory for simulations under testing/synctest. It carries packets and streams between named nodes, like
// gossip/mesh. Nodes need a link first, and links can break. The network has latency, loss, duplicates, reordering and cuts.
//
// The package has no goroutines, only timers. Create a Network in the bubble that uses it. Random decisions come from a seeded source, but
// their order depends on the scheduler.
package memnet

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/gossip/mesh"
)

// Config configures a Network. The zero value is a network without faults or latency.
type Config struct {
	Seed      uint64
	Latency   time.Duration // minimum, in one direction
	Jitter    time.Duration // maximum addition to Latency
	Loss      float64       // share of lost packets in each direction, 0 to 1; streams and links are delayed instead
	Duplicate float64       // share of duplicated packets
	Reorder   float64       // share of reordered packets, which take up to five times as long
}

const (
	backlog     = 8192                   // maximum number of packets or streams that a node has not read
	resend      = 50 * time.Millisecond  // retransmission delay of streams
	hello       = 200 * time.Millisecond // first retransmission delay of a new link; it doubles each time
	linkTimeout = 2 * time.Second        // timeout for a new link
	idleLimit   = 10 * time.Second       // a link breaks when one direction fails for this long
	queueLimit  = 512                    // maximum number of packets that wait for a link
	window      = 1 << 20                // maximum number of bytes of a stream that the peer has not read
	reordered   = 5 * time.Millisecond   // maximum delay of a reordered packet without latency
	maxPacket   = 64 << 10
)

// direction is the direction from one node to another, by name.
type direction struct{ from, to string }

// Network connects all nodes. It is safe for concurrent use.
type Network struct {
	mu    sync.Mutex // guards all fields, and those of nodes, links and streams
	cfg   Config
	rng   *rand.Rand
	nodes map[string]*Node
	links map[direction]*link // each link is stored for both directions
	tries map[try]*attempt    // current attempts to create a link

	cuts map[direction]bool
	loss map[direction]float64 // overrides cfg.Loss
	down map[string]bool
	side map[string]bool // nodes that Part separated from the others
}

// New returns a network without nodes.
func New(cfg Config) *Network {
	return &Network{cfg: cfg, rng: rand.New(rand.NewPCG(cfg.Seed, 1)),
		nodes: map[string]*Node{}, links: map[direction]*link{}, tries: map[try]*attempt{},
		cuts: map[direction]bool{}, loss: map[direction]float64{}, down: map[string]bool{}, side: map[string]bool{}}
}

// Node adds a node with an address of any form. Name and address must be unique among open nodes.
func (n *Network) Node(name, addr string) (*Node, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.nodes[name] != nil || n.atLocked(addr) != nil {
		return nil, fmt.Errorf("node %s at %s: name or address is taken", name, addr)
	}
	node := &Node{net: n, name: name, addr: addr, packets: make(chan mesh.Packet, backlog), streams: make(chan mesh.Stream, backlog)}
	n.nodes[name] = node
	for d, l := range n.links {
		if d.from == name {
			n.breakLocked(l) // links of the old node; the new one does not know them
		}
	}
	return node, nil
}

// atLocked returns the node at an address, or nil.
func (n *Network) atLocked(addr string) *Node {
	for _, node := range n.nodes {
		if node.addr == addr {
			return node
		}
	}
	return nil
}

// SetLossBetween changes the loss in one direction.
func (n *Network) SetLossBetween(from, to string, loss float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss[direction{from, to}] = loss
}

// Cut blocks one direction or, if cut is false, opens it again.
func (n *Network) Cut(from, to string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts[direction{from, to}] = cut
	n.checkLocked()
}

// Part separates the named nodes from all others, including later ones. It replaces an earlier Part. Without names it reconnects all.
func (n *Network) Part(side ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.side)
	for _, name := range side {
		n.side[name] = true
	}
	n.checkLocked()
}

// Down disconnects a node or connects it again. Peers do not notice the Close of a disconnected node, as after a crash.
func (n *Network) Down(name string, down bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down[name] = down
	n.checkLocked()
}

// passesLocked reports whether a direction is open.
func (n *Network) passesLocked(d direction) bool {
	return n.nodes[d.from] != nil && n.nodes[d.to] != nil && !n.cuts[d] && !n.down[d.from] && !n.down[d.to] && n.side[d.from] == n.side[d.to]
}

func (n *Network) passesBothLocked(d direction) bool {
	return n.passesLocked(d) && n.passesLocked(d.reverse())
}

func (d direction) reverse() direction { return direction{d.to, d.from} }

// lostLocked reports whether a random packet is lost.
func (n *Network) lostLocked(d direction) bool {
	loss, ok := n.loss[d]
	if !ok {
		loss = n.cfg.Loss
	}
	return n.chanceLocked(loss)
}

func (n *Network) chanceLocked(p float64) bool { return p > 0 && n.rng.Float64() < p }

// delayLocked returns a random latency.
func (n *Network) delayLocked() time.Duration {
	return n.cfg.Latency + n.upToLocked(n.cfg.Jitter)
}

func (n *Network) upToLocked(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(n.rng.Int64N(int64(d) + 1))
}

// packetLocked sends a packet over a link.
func (n *Network) packetLocked(from, to *Node, kind byte, data []byte) {
	d := direction{from.name, to.name}
	from.stats.Sent.Packets++
	from.stats.Sent.PacketBytes += len(data)
	copies := 1
	if n.chanceLocked(n.cfg.Duplicate) {
		copies = 2
	}
	for range copies {
		if n.lostLocked(d) {
			continue
		}
		delay := n.delayLocked()
		if n.chanceLocked(n.cfg.Reorder) {
			delay += n.upToLocked(max(4*delay, reordered))
		}
		p := mesh.Packet{From: mesh.Peer{Name: from.name, Addr: from.addr}, Kind: kind, Data: slices.Clone(data)}
		time.AfterFunc(delay, func() { n.deliver(to, p) })
	}
}

// deliver delivers a packet. A full node drops it.
func (n *Network) deliver(to *Node, p mesh.Packet) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if to.closed || !n.passesLocked(direction{p.From.Name, to.name}) {
		return
	}
	p.At = time.Now()
	select {
	case to.packets <- p:
		to.stats.Received.Packets++
		to.stats.Received.PacketBytes += len(p.Data)
	default:
		to.stats.Overrun++
	}
}
