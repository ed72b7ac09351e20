// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/memnet"
)

// node is a host. It has the state that survives its processes.
type node struct {
	world *world
	index int
	name  string
	addr  netip.AddrPort
	clock *clock
	store *store
	away  atomic.Bool // it is restarting
	alone bool        // it has start_alone

	mu    sync.Mutex
	life  *life                        // current process; nil: none
	peers []mesh.Peer                  // peers from before the last stop
	left  []mesh.Peer                  // those that were stopped then
	ended map[session.ID]time.Time     // ended sessions, which must never live again
	sent  memnet.Traffic               // traffic of earlier processes
	lives int                          // number of processes so far
	conns map[*session.Connection]bool // live connections
}

// life is one process of a node.
type life struct {
	node    *node
	since   time.Time
	carrier *memnet.Node
	table   *session.Table
	base    *replication.Timebase
	members *gossip.Cluster
	engine  *replication.Engine
	answers atomic.Int64 // answered requests to other nodes
	ready   atomic.Bool  // OnReady was called
	settled []session.ID // sessions that had ended on all other nodes when this process started
	end     func() error
}

func newNode(w *world, i int, boot, wall time.Duration, ppm int64) *node {
	return &node{
		world: w, index: i, name: fmt.Sprint("n", i),
		addr:  netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 7946),
		clock: &clock{start: time.Now(), boot: boot, wall: wall, ppm: ppm}, store: newStore(),
		ended: map[session.ID]time.Time{}, conns: map[*session.Connection]bool{},
	}
}

// running returns the current process of the node, or nil.
func (n *node) running() *life {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.life
}

// origin returns the node's clock in times that it sends to others.
func (n *node) origin() session.Origin {
	return session.Origin{Node: n.name, Boot: uint64(n.index + 1)}
}

// when converts a time of the node's clock to the simulation's time.
func (n *node) when(at session.OriginTime) time.Time {
	passed := float64(time.Duration(at)-n.clock.boot) / (1 + float64(n.clock.ppm)/1e6)
	return n.clock.start.Add(time.Duration(passed))
}

// hasEnded implements session.TableConfig.OnEnd.
func (l *life) hasEnded(e session.Ending) {
	l.engine.Ended(e)
	n := l.node
	n.mu.Lock()
	if _, before := n.ended[e.Session.ID]; before {
		n.world.fail("(2) %s: session %s ends there a second time", n.name, e.Session.ID.Short())
	}
	n.ended[e.Session.ID] = time.Now()
	for _, c := range e.Conns {
		delete(n.conns, c)
	}
	n.mu.Unlock()
	n.world.book.noteEnd(n, e)
}

// isSuspended implements session.TableConfig.OnSuspend.
func (l *life) isSuspended(s session.Suspension) {
	for _, c := range s.Conns {
		l.node.mu.Lock()
		delete(l.node.conns, c)
		l.node.mu.Unlock()
		l.table.Detach(c)
	}
}

// isReady implements replication.Config.OnReady. It checks that sessions that had ended on all other nodes have ended here.
func (l *life) isReady() {
	l.ready.Store(true)
	for _, id := range l.settled {
		if _, err := l.table.ByID(id); err == nil {
			l.node.world.fail("(6) %s is ready and session %s lives there, which had ended on all other nodes", l.node.name, id.Short())
		}
	}
}

// Receive, Serve and Gossiped implement gossip.Handler.
func (l *life) Receive(from string, data []byte) { l.engine.Receive(from, data) }
func (l *life) Gossiped(data []byte) bool        { return l.engine.Gossiped(data) }
func (l *life) Serve(from string, request []byte) ([]byte, error) {
	return l.engine.Serve(from, request)
}

// Send, Request and Broadcast implement replication.Network.
func (l *life) Send(to string, data []byte) error { return l.members.Send(to, data) }

func (l *life) Broadcast(key string, data []byte) error { return l.members.Broadcast(key, data) }

func (l *life) Request(ctx context.Context, to string, data []byte) ([]byte, error) {
	b, err := l.members.Request(ctx, to, data)
	if err == nil {
		l.answers.Add(1)
	}
	return b, err
}

// Members implements replication.Membership.
func (l *life) Members() []replication.Member {
	var list []replication.Member
	for _, m := range l.members.Members() {
		list = append(list, replication.Member{Name: m.Name, State: replication.MemberState(m.State)})
	}
	return list
}

// remember implements gossip.Config.Remember.
func (l *life) remember(peers []mesh.Peer) {
	var left []mesh.Peer
	for _, m := range l.members.Members() {
		if m.State == gossip.Left {
			left = append(left, mesh.Peer{Name: m.Name, Addr: m.Addr})
		}
	}
	l.node.mu.Lock()
	defer l.node.mu.Unlock()
	l.node.peers, l.node.left = peers, left
}

// sees returns the number of members that the node considers alive, including itself.
func (l *life) sees() (alive int) {
	for _, m := range l.members.Members() {
		if m.State == gossip.Alive {
			alive++
		}
	}
	return alive
}

func ended(err error) bool {
	var e *session.EndedError
	return errors.As(err, &e)
}
