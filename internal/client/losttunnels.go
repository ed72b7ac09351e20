// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// A tunnel outlives a pause of the network. But after a change of network, its packets never arrive again, and neither
// end is told. The two cases differ in one thing: after a change, the agent answers on a new connection.
//
// While the agent answers, a tunnel is lost in two cases:
//
//   - This computer no longer has the tunnel's address.
//   - The tunnel stays silent, as after a change of the route or behind another NAT. Only Linux shows that.
//
// The client then asks the agent to end its side, and ends its own.

const (
	lostPoll      = 3 * time.Second // between two looks at the open tunnels
	maxUnreported = 10_000          // broken tunnels that wait until the agent answers
)

var errNetworkChanged = errors.New("this computer's network changed")

// lostTunnels watches all tunnels of this process, because they share its network.
var lostTunnels = &tunnelWatch{open: map[*watchedTunnel]bool{}, unreported: map[*watchedTunnel]time.Time{}}

// tunnelWatch finds lost tunnels. It runs only while there are tunnels. It is safe for concurrent use.
type tunnelWatch struct {
	mu         sync.Mutex
	open       map[*watchedTunnel]bool
	unreported map[*watchedTunnel]time.Time // closed at that time, and perhaps still open at the agent
	scheduled  bool                         // look runs, or will run
}

// watchedTunnel is a connection to the agent.
type watchedTunnel struct {
	agent  *Agent // with the key of the tunnel
	conn   *tls.Conn
	local  netip.Addr
	remote netip.Addr
	lost   atomic.Bool // set before the watch closes conn

	giveUp time.Time // when a silent tunnel counts as lost; zero while the agent does not answer. Only look uses it.
}

// add watches a connection until remove is called.
func (w *tunnelWatch) add(agent *Agent, conn *tls.Conn) *watchedTunnel {
	t := &watchedTunnel{agent: agent, conn: conn, local: ipOf(conn.LocalAddr()), remote: ipOf(conn.RemoteAddr())}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.open[t] = true
	w.scheduleLocked()
	return t
}

func (w *tunnelWatch) remove(t *watchedTunnel) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.open, t)
}

// report asks the agent to end its side of tunnels with the same destination. If that fails, look tries again.
func (w *tunnelWatch) report(ctx context.Context, tunnels ...*watchedTunnel) {
	for batch := range slices.Chunk(tunnels, api.MaxLostTunnels) {
		if !reportLost(ctx, batch[0], batch).accepted {
			w.reportLater(batch...)
			continue
		}

		w.mu.Lock()
		for _, t := range batch {
			delete(w.unreported, t)
		}
		w.mu.Unlock()
	}
}

// reportLater leaves closed tunnels to look, until the agent has ended them by itself.
func (w *tunnelWatch) reportLater(tunnels ...*watchedTunnel) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, t := range tunnels {
		since, known := w.unreported[t]
		switch {
		case known && time.Since(since) > tcpstate.MaxPause:
			delete(w.unreported, t)
		case !known && len(w.unreported) < maxUnreported:
			w.unreported[t] = time.Now()
		}
	}
	w.scheduleLocked()
}

func (w *tunnelWatch) scheduleLocked() {
	if !w.scheduled && len(w.open)+len(w.unreported) > 0 {
		w.scheduled = true
		time.AfterFunc(lostPoll, w.look)
	}
}

// look ends the lost tunnels, and repeats the reports that have failed.
func (w *tunnelWatch) look() {
	w.mu.Lock()
	open := slices.Collect(maps.Keys(w.open))
	unreported := slices.Collect(maps.Keys(w.unreported))
	w.mu.Unlock()

	var asking sync.WaitGroup
	for _, group := range byDestination(suspectsAmong(open)) {
		asking.Go(func() { w.endLost(group) })
	}
	for _, group := range byDestination(unreported) {
		asking.Go(func() { w.report(context.Background(), group...) })
	}
	asking.Wait()

	w.mu.Lock()
	defer w.mu.Unlock()
	w.scheduled = false
	w.scheduleLocked()
}

// suspectsAmong returns the tunnels that are paused or lost.
func suspectsAmong(open []*watchedTunnel) (suspects []*watchedTunnel) {
	own := ownAddresses()
	for _, t := range open {
		if !t.isSuspect(own) {
			t.giveUp = time.Time{}
		} else if !t.lost.Load() {
			suspects = append(suspects, t)
		}
	}
	return suspects
}

// isSuspect reports whether the packets of a tunnel do not seem to arrive.
func (t *watchedTunnel) isSuspect(own addressSet) bool {
	return own.lacks(t.local) || tcpstate.Of(t.conn).Silence > 0
}

// endLost tests whether the agent answers, and then ends those of the suspects that are lost.
func (w *tunnelWatch) endLost(suspects []*watchedTunnel) {
	ctx := context.Background()
	test := reportLost(ctx, suspects[0], nil)
	own := ownAddresses() // the old address can have come back during the test

	var lost []*watchedTunnel
	for _, t := range suspects {
		hasMoved := own.lacks(t.local) && test.local != t.local
		sameNode := test.remote == t.remote // one name can have the addresses of several
		switch {
		case !test.answered: // a pause
			t.giveUp = time.Time{}
		case hasMoved, sameNode && t.staysSilent():
			t.lost.Store(true)
			lost = append(lost, t)
		}
	}

	w.report(ctx, lost...) // first, so that a program which connects again at once finds its place free
	for _, t := range lost {
		resetNow(t.conn.NetConn())
	}
}

// staysSilent reports whether the tunnel has missed two more chances since the agent has begun to answer.
func (t *watchedTunnel) staysSilent() bool {
	state := tcpstate.Of(t.conn)
	if state.Silence == 0 {
		t.giveUp = time.Time{}
		return false
	}

	if t.giveUp.IsZero() {
		t.giveUp = time.Now().Add(state.TwoRetries())
	}
	return time.Now().After(t.giveUp)
}

// addressSet has the IP addresses of this computer. It is nil if they are unknown.
type addressSet map[netip.Addr]bool

func ownAddresses() addressSet {
	networks, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}

	own := addressSet{}
	for _, network := range networks {
		if prefix, err := netip.ParsePrefix(network.String()); err == nil {
			own[prefix.Addr().Unmap()] = true
		}
	}
	return own
}

// lacks reports whether this computer is known not to have an address.
func (own addressSet) lacks(ip netip.Addr) bool {
	return own != nil && ip.IsValid() && !ip.IsLoopback() && !own[ip]
}

func ipOf(address net.Addr) netip.Addr {
	tcp, ok := address.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	return tcp.AddrPort().Addr().Unmap().WithZone("")
}
