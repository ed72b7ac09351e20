// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// Dial implements web.Gateway.
func (b *browser) Dial(open context.Context, relay session.Relay) (net.Conn, error) {
	if !b.takePlace() {
		return nil, session.Refuse(session.ReasonTooMany, web.ErrBusy)
	}
	c := b.snapshot()
	c.relay = browserRelay{relay, b.sockets}
	ctx, cancel := context.WithTimeout(open, c.service.Upstream.Timeout)
	defer cancel()
	up, err := b.dialFor(ctx, c)
	if err != nil {
		// A browser that has left was not refused, nor one that waits for its own connections.
		if open.Err() == nil && !errors.Is(err, web.ErrBusy) {
			c.refused(err)
		}
		return nil, err
	}
	return up, nil
}

// browserRelay adds the upstream sockets and their deliveries to the relay of package web.
type browserRelay struct {
	session.Relay
	sockets *socketSet
}

// Abort implements session.Relay.
func (r browserRelay) Abort() {
	r.sockets.dropDeliveries()
	r.Relay.Abort()
}

// Goodbye implements session.Relay.
func (r browserRelay) Goodbye(why error, done func(told bool)) bool {
	r.sockets.noteEnd()
	return r.Relay.Goodbye(why, done)
}

// dialFor opens and registers an upstream connection. The connection gives back the place, also after an error.
func (b *browser) dialFor(ctx context.Context, c *conn) (*upstreamConn, error) {
	l, err := c.connect(ctx)
	if err != nil {
		b.givePlace()
		return nil, err
	}
	b.sockets.add(c.upstream)
	release, err := b.admitUpstream(ctx, c)
	if err != nil {
		b.sockets.remove(c.upstream)
		l.Close()
		b.givePlace()
		return nil, err
	}
	_ = l.SetDeadline(time.Time{}) // fails on a closed socket only
	b.sockets.keep(socketOf(l.leg))
	up := &upstreamConn{Conn: c.upstream, tcp: c.upstream, sockets: b.sockets, activity: &b.registered.Load().Activity}
	if l.route != nil {
		up.Conn, up.viaConnector = newConnectorStream(l), true
	}
	far := c.far
	up.closed = func(rest *delivery) {
		b.releaseAfter(rest, release)
		b.forget(up)
		if b.sockets.isEnding() || up.wasDestroyed() {
			far.repeatReset()
		}
	}
	if config := c.service.Upstream.TLS; config != nil {
		conn := tls.Client(up.Conn, config)
		if err := conn.HandshakeContext(ctx); err != nil {
			up.Close()
			return nil, upstreamRefusal(session.ReasonUpstreamTLS, explainCertificate(err))
		}
		up.Conn = conn
	}
	b.state.Lock()
	defer b.state.Unlock()
	b.upstreams[up] = true
	return up, nil
}

// admitUpstream ties the upstream socket of c to the session. The first one registers the browser's connection.
func (b *browser) admitUpstream(ctx context.Context, c *conn) (release func(), err error) {
	select {
	case b.registering <- struct{}{}:
		defer func() { <-b.registering }()
	case <-ctx.Done():
		return nil, upstreamRefusal(session.ReasonRegister, ctx.Err())
	}
	if record := b.registered.Load(); record != nil {
		if release, err = b.proxy.cfg.Gate.RegisterUpstream(record, c.upstream); errors.Is(err, session.ErrTooMany) {
			return nil, errors.Join(err, web.ErrBusy)
		} else if err != nil {
			return nil, orReason(session.ReasonRegister, err)
		}
		stop, unregister := c.watchPause(record, upstreamEnd), release
		return func() {
			stop()
			unregister()
		}, nil
	}
	end, err := c.admit()
	if err != nil {
		return nil, err
	}
	b.state.Lock()
	b.record, b.release = c.record, end
	b.settle()
	b.patience.Stop()
	b.state.Unlock()
	b.registered.Store(c.record)
	b.sockets.keep(b.sock)
	b.proxy.cfg.Observer.Relayed(Relayed{Connection: c.record, Session: *c.session, Decision: c.decision})
	return func() {}, nil
}

// fairPlaces is how many connections a browser opens to a host with HTTP/1.1. A browser's connection gets more
// upstream connections only from the first half of the service's limit, so that one page leaves room for other users.
const fairPlaces = 6

// takePlace counts an upstream connection for the limit of the service. The browser's connection counts for the first.
func (b *browser) takePlace() bool {
	b.state.Lock()
	defer b.state.Unlock()
	limit := int64(b.service.MaxConnections)
	if b.places >= fairPlaces && limit > 0 && b.service.active.Load() >= limit/2 {
		return false
	}
	if b.places > 0 && !b.service.take() {
		return false
	}
	b.places++
	return true
}

func (b *browser) givePlace() {
	b.state.Lock()
	defer b.state.Unlock()
	if b.places--; b.places > 0 {
		b.service.give()
	}
}

// releaseAfter calls the release of an upstream socket when its delivery is over. It does not wait. Rest may be nil.
func (b *browser) releaseAfter(rest *delivery, release func()) {
	if rest == nil {
		release()
		return
	}

	rest.closeWrite()
	pauseTimeout := b.snapshot().service.PauseTimeout
	b.delivering.Go(func() {
		rest.await(pauseTimeout)
		release()
	})
}

// forget accounts for an upstream connection that was closed.
func (b *browser) forget(up *upstreamConn) {
	b.sockets.remove(up.tcp)
	b.givePlace()
	end := up.cause()
	b.state.Lock()
	defer b.state.Unlock()
	delete(b.upstreams, up)
	if !b.byUpstream.isDestroyed() {
		b.byUpstream = end
	}
}

// closeUpstreams closes the upstream connections that are left. No Dial is under way.
func (b *browser) closeUpstreams() {
	b.state.Lock()
	left := slices.Collect(maps.Keys(b.upstreams))
	b.state.Unlock()
	for _, up := range left {
		up.Close()
	}
}
