// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"net"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/session"
)

// stateOf returns the state of the socket at one end.
func (c *conn) stateOf(end int) tcpstate.State {
	c.mu.Lock()
	f, tcp := c.flow, [...]*net.TCPConn{c.client, c.upstream}[end]
	c.mu.Unlock()
	if f == nil {
		return tcpstate.Of(tcp)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return tcpstate.State{Closed: true}
	}
	return tcpstate.OfDescriptor(f.ends[end].fd)
}

// lastPayload implements session.Activity.LastPayload. It returns when a leg last received payload, to the millisecond,
// or zero if the leg is closed. The kernel does not count keepalives and acknowledgements.
func (c *conn) lastPayload(leg session.Leg) session.Instant {
	s := c.stateOf(int(leg - session.ClientLeg))
	if s.Closed {
		return 0
	}
	return c.proxy.cfg.Clock.Boot().Add(-s.SinceData)
}

var causePause = &cause{session.ReasonRelayError, errors.New("a peer was unreachable for longer than pause_timeout")}

// watchPause ends a registered connection if the peer at one of these ends stays out of reach.
func (c *conn) watchPause(record *session.Connection, ends ...int) (stop func()) {
	look := func() (states []tcpstate.State) {
		for _, end := range ends {
			states = append(states, c.stateOf(end))
		}
		return states
	}
	return tcpstate.WatchPause(c.service.PauseTimeout, look, func() {
		if c.relay == nil {
			c.abort(causePause)
			return
		}
		record.SetCause(causePause.reason)
		c.relay.Abort()
	})
}
