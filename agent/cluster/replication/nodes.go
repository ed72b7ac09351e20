// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Node describes another node.
type Node struct {
	Name       string
	State      MemberState
	ClockError time.Duration // the largest error when times are converted; zero: unknown
	Outbox     int           // items that the node has not acknowledged

	// From the last exchange of clock messages.
	Sessions    int
	Connections int
	RoundTrip   time.Duration
	WallAhead   time.Duration // the difference of the wall clocks

	Synced session.Instant // the last complete comparison of sessions, by this host's clock; zero: never
}

// Nodes returns the other nodes, by name.
func (e *Engine) Nodes() []Node {
	var list []Node
	for _, p := range e.allPeers() {
		n := Node{Name: p.name, Outbox: p.outbox.length()}
		if origin, known := p.origin(); known {
			if _, bound, known := e.cfg.Timebase.Offset(origin); known {
				n.ClockError = max(bound, 1)
			}
		}
		p.mu.Lock()
		n.State, n.Sessions, n.Connections, n.RoundTrip, n.WallAhead, n.Synced = p.state, p.sessions, p.connections, p.trip, p.skew, p.synced
		p.mu.Unlock()
		list = append(list, n)
	}
	slices.SortFunc(list, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return list
}
