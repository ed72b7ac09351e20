// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"errors"
	"fmt"
	"net"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/session"
)

var errCut = errors.New("the connection was closed in the meantime")

// RegisterUpstream implements proxy.Gate: it ties a further upstream socket to the session of a registered
// connection. A session can have as many such sockets as connections.
func (t *Terminator) RegisterUpstream(c *session.Connection, upstream *net.TCPConn) (release func(), err error) {
	if err := t.ApplyLocalKills(); err != nil {
		return nil, refusal(err)
	}
	if err := t.Cluster.Admit(c.Service); err != nil {
		return nil, err
	}
	release, err = t.gate.admitUpstream(c, upstream)
	if errors.Is(err, session.ErrTooMany) {
		return nil, err
	}
	if err != nil {
		return nil, refusal(err)
	}
	switch {
	case t.endingAll.Load() > 0: // the socket may have been tagged after ShutAll
		err = errEndingAll
	case c.Cause() != "": // Cut may have listed the sockets before this one
		err = errCut
	default:
		return release, nil
	}
	release()
	return nil, refusal(err)
}

// admitUpstream tags a socket, and adds it to its connection. The entry's lock orders that before the end of the
// session, which therefore finds the socket.
func (g *gate) admitUpstream(c *session.Connection, upstream *net.TCPConn) (release func(), err error) {
	e := g.find(c.Number())
	if e == nil {
		return nil, errEnded
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ended {
		return nil, errEnded
	}
	if limit := g.table.MaxConns(); e.further >= limit {
		return nil, fmt.Errorf("%w upstream connections: the limit per session is %d", session.ErrTooMany, limit)
	}
	var socket session.Socket
	if g.kernel == nil {
		err = tcpstate.KeepAlive(upstream)
	} else {
		socket, err = g.tag(c, upstream, session.UpstreamLeg)
	}
	if err != nil {
		return nil, fmt.Errorf("tag upstream leg: %w", err)
	}
	return e.addUpstream(c, socket), nil
}

// addUpstream adds a tagged socket to its connection. The entry's lock is held.
func (e *entry) addUpstream(c *session.Connection, socket session.Socket) (release func()) {
	e.further++
	c.AddUpstream(socket)
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.further--
		if !e.ended { // the shut gate keeps a closed socket in the kernel, so the end must still destroy it
			c.RemoveUpstream(socket)
		}
	}
}
