// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
)

// Each user's connection adds an extra spare for a while, so that the next burst finds enough.
const (
	maxExtras = 32
	extraLife = time.Minute
	// cancelExtras replace the last spares that cancels use. A kill can bring many at once, and they get no callbacks.
	cancelExtras = 16
)

// maxCallbacks leaves room for callbacks that the member has given up.
const maxCallbacks = 2 * dialout.MaxCallbacks

// spareKeepAlive notices a lost member within half a minute, unless a balancer or proxy answers in its place.
var spareKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}

var (
	errRedial = errors.New("the node requested a new connection")
	errClosed = errors.New("the spare connection was closed")
	errSilent = errors.New("the node stopped responding")
)

// spare is a connection that waits at a member.
type spare struct {
	*member
	conn       *tls.Conn
	probeEvery time.Duration // the longest silence of the member
}

// wait returns nil when the member has used the spare. It does not wait for the relay. Until may be zero.
func (s *spare) wait(until time.Time) error {
	socket := tcpstate.Socket(s.conn)
	defer context.AfterFunc(s.ctx, func() { socket.Close() })()
	_ = socket.SetKeepAliveConfig(spareKeepAlive) // after an error the read fails, too

	s.spares.Add(1)
	defer s.spares.Add(-1)

	for {
		r, err := s.receive(until)
		switch {
		case err != nil:
		case r.Action == dialout.ActionOpen, r.Action == dialout.ActionHandshake, r.Action == dialout.ActionLogins:
			s.work.Go(func() { s.serve(s.conn, r) })
			return nil
		case r.Action == dialout.ActionKeepAlive:
		case r.Action == dialout.ActionProbe:
			_, _ = s.conn.Write([]byte{0}) // after an error the read fails, too
		case r.Action == dialout.ActionCallBack:
			s.beginCallback(r)
		case r.Action == dialout.ActionRedial:
			err = errRedial
		default:
			err = fmt.Errorf("the node requested %.40q: upgrade this connector", r.Action)
		}

		if err != nil {
			socket.Close()
			return err
		}
	}
}

// receive waits for the next request, and no longer than for the next probe.
func (s *spare) receive(until time.Time) (r dialout.Request, err error) {
	overdue := time.Now().Add(s.probeEvery + dialout.ProbePatience)
	if until.IsZero() || overdue.Before(until) {
		until = overdue
	}
	_ = tcpstate.Socket(s.conn).SetDeadline(until) // after an error the read fails, too

	switch err := dialout.Receive(s.conn, dialout.MaxFromMember, &r); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return r, errSilent
	case err != nil:
		return r, errClosed
	}
	return r, nil
}

func (m *member) addExtra() {
	select {
	case m.extras <- struct{}{}:
	default:
		return
	}

	m.work.Go(func() {
		defer func() { <-m.extras }()
		for m.up.Load() {
			s, err := m.connect()
			if err != nil || s.wait(time.Now().Add(extraLife)) != nil {
				return
			}
		}
	})
}

// beginCallback serves a request on a new connection.
func (m *member) beginCallback(r dialout.Request) {
	if m.callbacks.Add(1) > maxCallbacks {
		m.callbacks.Add(-1)
		return
	}

	m.work.Go(func() {
		until := time.Now().Add(r.Timeout)
		conn := m.callBack(until, r.ID)
		m.callbacks.Add(-1)

		if conn != nil {
			r.Timeout = time.Until(until)
			m.serve(conn, r)
		}
	})
}

// callBack returns a connection that waits for the Answer to a request, or nil if the time is up.
func (m *member) callBack(until time.Time, id string) *tls.Conn {
	ctx, cancel := context.WithDeadline(m.ctx, until)
	defer cancel()

	for backoff := time.Duration(0); pause(ctx, backoff); backoff = longer(backoff) {
		conn, _, err := m.dial(ctx)
		if err != nil {
			m.warn("couldn't open another connection to a node", err, "member", m.listed.Load().Name)
			continue
		}

		if dialout.Send(conn, dialout.Hello{Callback: id}) == nil {
			return conn
		}
		closeNow(conn)
	}
	return nil
}

// serve connects a spare or a callback to its upstream, and relays until the end.
func (m *member) serve(conn *tls.Conn, r dialout.Request) {
	m.relays.Add(1)
	defer m.relays.Add(-1)
	defer closeNow(conn)
	if r.Action == dialout.ActionHandshake {
		_ = conn.SetDeadline(time.Now().Add(welcomeTimeout)) // the read fails, too
		conn = tls.Client(conn.NetConn(), m.identity.now.Load().tlsConfig(m.listed.Load().ID))
		err := dialout.Receive(conn, dialout.MaxFromMember, &r)
		if err != nil || r.Action != dialout.ActionOpen && r.Action != dialout.ActionLogins {
			return
		}
	}
	_ = conn.SetDeadline(time.Time{}) // the answer fails, too
	if r.Action == dialout.ActionLogins {
		m.reportLogins(conn, r)
		return
	}

	ctx, done := m.stopper.begin(m.ctx, r)
	defer done()
	until := time.Now().Add(r.Timeout)
	server, release, err := m.upstreams.dial(ctx, r)
	var isTracked bool
	if err == nil {
		defer release()
		isTracked, err = m.track(ctx, until, server, r)
	}
	if err != nil {
		m.warn("upstream not reached", err, "member", m.listed.Load().Name)
		refused := errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT)
		_ = dialout.Send(conn, dialout.Answer{Error: err.Error(), Refused: refused}) // nothing follows
		return
	}

	extras := 1
	if r.Server != "" && m.spares.Load() <= 1 {
		extras = cancelExtras
	}
	for range extras {
		m.addExtra()
	}

	if err := newRelay(conn, server, r).run(ctx, m.resets, isTracked); err != nil {
		m.warn("connection not relayed", err)
	}
}
