// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/cmd/internal/dialer"
	"github.com/curfew-proxy/curfew/internal/dialout"
	"github.com/curfew-proxy/curfew/internal/tcpstate"
)

// Each spare that is used gets replaced by two, and the last one by many, so that a burst of connections soon finds
// enough. The extra ones expire.
const (
	burstExtras = 16
	maxExtras   = 32
	extraLife   = time.Minute
	maxSpread   = time.Minute
)

// spareProbes keep firewalls open, and notice a lost member within half a minute.
var spareProbes = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}

var (
	errRedial = errors.New("the member wants a new connection")
	errClosed = errors.New("the spare was closed")
)

// member is a member that the connector dials. It is safe for concurrent use.
type member struct {
	*connector
	ctx  context.Context // done when the member is dropped
	stop context.CancelFunc
	seen time.Time // when it was last known to be up; connector.mu guards it

	listed  atomic.Pointer[dialout.Member]
	reached atomic.Pointer[string] // the address that has worked last
	up      atomic.Bool            // the last dial has worked
	spread  atomic.Int64           // a time.Duration: see dialout.SpreadEach
	spares  atomic.Int64
	relays  atomic.Int64
	extras  chan struct{} // has an element for each extra spare
}

// keepSpare keeps one spare at the member, until that is dropped.
func (m *member) keepSpare() {
	var backoff, wait time.Duration
	for pause(m.ctx, wait) {
		err := m.offerSpare(time.Time{})
		spread := time.Duration(m.spread.Load())
		if m.relays.Load() > 0 { // their cancels must not wait
			spread = 0
		}
		switch err {
		case nil:
			backoff, wait = 0, 0
		case errRedial:
			backoff, wait = 0, spread
		case errClosed: // by a balancer, as idle; if the member has stopped, the next dial fails
			backoff, wait = 0, minBackoff
		default:
			backoff = longer(backoff)
			wait = backoff + spread
			m.up.Store(false)
			m.warn("no connection to a member", err, "member", m.listed.Load().Name)
		}
	}
}

func (m *member) addExtras() {
	n := 1
	if m.spares.Load() == 0 {
		n = burstExtras
	}
	for range n {
		select {
		case m.extras <- struct{}{}:
			m.work.Go(func() {
				for m.offerSpare(time.Now().Add(extraLife)) == nil {
				}
				<-m.extras
			})
		default:
		}
	}
}

// offerSpare connects, and waits until the member asks for an upstream. It does not wait for the relay.
func (m *member) offerSpare(until time.Time) error {
	conn, err := m.connect()
	if err != nil {
		return err
	}
	socket := tcpstate.Socket(conn)
	defer context.AfterFunc(m.ctx, func() { socket.Close() })()
	_, _ = socket.SetKeepAliveConfig(spareProbes), socket.SetDeadline(until) // the read fails, too
	var r dialout.Request
	m.spares.Add(1)
	err = dialout.Receive(conn, dialout.MaxFromMember, &r)
	m.spares.Add(-1)
	switch {
	case err != nil:
		err = errClosed
	case r.Action == dialout.ActionOpen, r.Action == dialout.ActionHandshake:
		m.work.Go(func() { m.serve(conn, r) })
		m.addExtras()
		return nil
	case r.Action == dialout.ActionRedial:
		err = errRedial
	default:
		err = fmt.Errorf("the member asks for %.40q: upgrade this connector", r.Action)
	}
	socket.Close()
	return err
}

// connect returns a connection that the member has accepted as a spare.
func (m *member) connect() (*tls.Conn, error) {
	s, listed := m.identity.now.Load(), m.listed.Load()
	addresses := slices.Compact([]string{listed.Direct, listed.Address})
	if last := m.reached.Load(); last != nil {
		addresses = append([]string{*last}, slices.DeleteFunc(addresses, func(a string) bool { return a == *last })...)
	}
	conn, err := dialer.FirstOf(m.ctx, addresses, func(ctx context.Context, address string) (*tls.Conn, error) {
		conn, err := s.dialMember(ctx, address, listed.ID)
		if err == nil {
			m.reached.Store(&address)
		}
		return conn, err
	})
	if err != nil {
		return nil, err
	}
	w, err := s.greet(m.ctx, conn, dialout.Hello{Spare: true, Version: m.version})
	if err == nil {
		m.spread.Store(int64(min(max(0, time.Duration(w.Connectors)*dialout.SpreadEach), maxSpread)))
		if !m.up.Swap(true) {
			m.log.Info("connected", "name", s.claims.Name, "member", listed.Name, "address", *m.reached.Load())
		}
	}
	m.learn(w, listed.ID)
	return conn, err
}

// serve connects a spare to its upstream, and relays until the end.
func (m *member) serve(conn *tls.Conn, r dialout.Request) {
	m.relays.Add(1)
	defer m.relays.Add(-1)
	defer closeNow(conn)
	if r.Action == dialout.ActionHandshake {
		_ = conn.SetDeadline(time.Now().Add(welcomeTimeout)) // the read fails, too
		conn = tls.Client(conn.NetConn(), m.identity.now.Load().tlsConfig(m.listed.Load().ID))
		if dialout.Receive(conn, dialout.MaxFromMember, &r) != nil || r.Action != dialout.ActionOpen {
			return
		}
	}
	_ = conn.SetDeadline(time.Time{}) // the answer fails, too
	ctx, done := m.stopper.begin(m.ctx, r)
	defer done()
	server, release, err := m.upstreams.dial(ctx, r)
	if err != nil {
		m.warn("upstream not reached", err, "member", m.listed.Load().Name)
		refused := errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT)
		_ = dialout.Send(conn, dialout.Answer{Error: err.Error(), Refused: refused}) // nothing follows
		return
	}
	defer release()
	if err := newRelay(conn, server, r).run(ctx, m.resets); err != nil {
		m.warn("connection not relayed", err)
	}
}
