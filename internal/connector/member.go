// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialer"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// A handshake is the most costly thing that a connector asks of a member. So failures must not multiply handshakes, or
// they keep a slow host overloaded. While a member is down, there is one dial at a time. An address that has worked is
// dialled alone. And only a user who has reached a server causes an extra spare.

const maxSpread = time.Minute

// member is a member that the connector dials. It is safe for concurrent use.
type member struct {
	*connector
	ctx  context.Context // done when the member is dropped
	stop context.CancelFunc
	seen time.Time // when it was last known to be up; connector.mu guards it

	listed    atomic.Pointer[dialout.Member]
	reached   atomic.Pointer[string] // the address that has worked last; nil after a failure
	up        atomic.Bool            // the last dial has worked
	isRefused atomic.Bool            // see refusedAsDuplicate
	spread    atomic.Int64           // a time.Duration: see dialout.SpreadEach
	spares    atomic.Int64
	relays    atomic.Int64
	callbacks atomic.Int64  // that have no connection yet
	extras    chan struct{} // has an element for each extra spare

	retrying chan struct{} // has an element while a goroutine dials a member that is down
	backoff  time.Duration // belongs to that goroutine
}

// keepSpare keeps one spare at the member, until that is dropped, or refuses this connector as a copy.
func (m *member) keepSpare() {
	for wait := time.Duration(0); pause(m.ctx, wait) && m.mayDial(); {
		s := m.connectInTurn()
		if s == nil {
			wait = 0
			continue
		}

		switch err := s.wait(time.Time{}); err {
		case nil:
			wait = 0
		case errRedial:
			wait = m.returnSpread()
		case errClosed: // by a balancer, as idle; if the member has stopped, the next dial fails
			wait = minBackoff
		case errSilent:
			m.warn("lost a connection to a node", err, "member", m.listed.Load().Name)
			wait = m.returnSpread()
		default:
			m.noteDown(err)
			wait = maxBackoff
		}
	}
}

// returnSpread returns the time over which connectors spread their return to the member.
func (m *member) returnSpread() time.Duration {
	if m.relays.Load() > 0 { // their cancels must not wait
		return 0
	}
	return time.Duration(m.spread.Load())
}

// connectInTurn returns a new spare, or nil after a failure. If the member is down, it first waits for its turn and for
// the backoff. One spare is enough to serve users, so the further ones return more slowly still.
func (m *member) connectInTurn() *spare {
	wasDown := !m.up.Load()
	m.retrying <- struct{}{} // the holder leaves when the member is dropped
	if m.up.Load() {
		m.backoff = minBackoff
		<-m.retrying
		if wasDown && !pause(m.ctx, (dialout.Spares-1)*m.returnSpread()) {
			return nil
		}
	} else {
		defer func() { <-m.retrying }()
		if m.backoff > 0 && !pause(m.ctx, m.backoff+m.returnSpread()) {
			return nil
		}
		m.backoff = longer(m.backoff)
	}

	s, err := m.connect()
	if err != nil {
		m.noteDown(err)
	}
	return s
}

func (m *member) noteDown(err error) {
	m.up.Store(false)
	if m.ctx.Err() == nil && m.mayDial() {
		m.warn("no connection to a node", err, "member", m.listed.Load().Name)
	}
}

// connect returns a connection that the member has accepted as a spare.
func (m *member) connect() (*spare, error) {
	if !m.mayDial() {
		return nil, errors.New("the node considers this connector a copy")
	}

	conn, address, err := m.dial(m.ctx)
	if err != nil {
		return nil, err
	}

	s := m.identity.now.Load()
	listed := m.listed.Load()
	hello := dialout.Hello{Spare: true, Version: m.version, Process: m.process, Renamed: m.home.isRenamed(),
		Tracks: new(m.tracks())}
	w, err := s.greet(m.ctx, conn, hello)
	if err == nil {
		m.spread.Store(int64(min(max(0, time.Duration(w.Connectors)*dialout.SpreadEach), maxSpread)))
		if !m.up.Swap(true) {
			m.log.Info("connected", "name", s.claims.Name, "member", listed.Name, "address", address)
		}
	}

	m.learn(w, listed.ID)
	if w.Duplicate {
		m.refusedAsDuplicate()
	}
	if err != nil {
		return nil, err
	}
	return &spare{member: m, conn: conn, probeEvery: w.ProbeEvery}, nil
}

// dial makes a handshake with the member, and also returns the address.
func (m *member) dial(ctx context.Context) (*tls.Conn, string, error) {
	s := m.identity.now.Load()
	listed := m.listed.Load()
	addresses := slices.Compact([]string{listed.Direct, listed.Address})
	if last := m.reached.Load(); last != nil && slices.Contains(addresses, *last) {
		addresses = []string{*last}
	}

	var first atomic.Pointer[string]
	conn, err := dialer.FirstOf(ctx, addresses, func(ctx context.Context, address string) (*tls.Conn, error) {
		conn, err := s.dialMember(ctx, address, listed.ID)
		if err == nil {
			first.CompareAndSwap(nil, &address)
		}
		return conn, err
	})

	m.reached.Store(first.Load())
	if err != nil {
		return nil, "", err
	}
	return conn, *first.Load(), nil
}
