// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/report/endtext"
	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// ProtocolHTTP is the protocol of web applications for browsers: see package web.
const ProtocolHTTP = protocols.HTTP

func init() { protocolsByName[ProtocolHTTP] = &protocol{browsers: true} }

// registerWithin is how long a connection can go without a slot and without a registration.
const registerWithin = 10 * time.Second

// browser implements web.Gateway for a connection that package web relays. It is safe for concurrent use.
//
// The first request that is authorized gives the connection to its session. The first upstream connection registers it.
// It then stays registered until it is closed, so it counts for its session also without an upstream connection.
type browser struct {
	*conn
	registering chan struct{}                      // has an element during a registration
	registered  atomic.Pointer[session.Connection] // nil before the first one
	keepAlives  atomic.Bool                        // all data of the client is activity
	delivering  sync.WaitGroup                     // see releaseAfter

	state     sync.Mutex // guards the fields below, and those of conn that a request sets
	closed    bool
	patience  *time.Timer                 // calls demote; nil before the first Authorize
	release   func(session.Reason, error) // of the registration, or nil
	upstreams map[*upstreamConn]bool      // that are open
	places    int                         // upstream connections that are open or being opened

	byClient   *cause // how the client ended the connection, or nil
	byUpstream *cause // how the application ended the last upstream connection, or nil
}

// serveBrowser gives a connection to package web.
func (c *conn) serveBrowser(conn *tls.Conn) {
	c.mu.Lock()
	c.browser = true
	c.sockets = new(socketSet)
	aborted := c.cause != nil
	c.mu.Unlock()
	if aborted { // the HTTP server would not notice
		c.close()
		c.leave()
		return
	}

	c.sockets.add(c.client)
	c.proxy.web.Take(conn, c.client, &browser{conn: c, registering: make(chan struct{}, 1),
		upstreams: map[*upstreamConn]bool{}})
}

// snapshot returns a copy of the connection for one request. With it, the request can wait for policy and for the
// upstream without a lock.
func (b *browser) snapshot() *conn {
	b.state.Lock()
	defer b.state.Unlock()
	return &conn{proxy: b.proxy, id: b.id, source: b.source, via: b.via, local: b.local, client: b.client,
		service: b.service, session: b.session, since: b.since, decision: b.decision, record: b.record,
		sockets: b.sockets, tunnelID: b.tunnelID, input: b.input}
}

// Application implements web.Gateway.
func (b *browser) Application() (app web.Application, reloaded bool) {
	b.state.Lock()
	defer b.state.Unlock()
	s := b.proxy.routes.Load().services[b.service.Name]
	if s == nil || !s.protocol.browsers {
		return web.Application{}, true
	}
	if reloaded = s != b.service; reloaded {
		b.service = s
	}
	return s.Application, reloaded
}

// Authorize implements web.Gateway.
func (b *browser) Authorize(s session.Session) error {
	b.trust()
	c := b.snapshot()
	c.session, c.since = &s, b.proxy.cfg.Clock.Boot()
	err := c.checkPolicy()
	if err == nil && c.service.Application.Kubernetes != nil && !b.forCluster {
		err = session.Refuse(session.ReasonDenied, endtext.ErrSharedPort)
	}
	if err == nil {
		err = b.own(c)
	}
	if err != nil && !errors.Is(err, web.ErrOtherSession) {
		c.refused(err)
	}
	return err
}

// trust releases the slot of a connection at its first request with a live session, so that strangers cannot evict it.
func (b *browser) trust() {
	b.state.Lock()
	defer b.state.Unlock()
	if b.patience == nil && !b.closed {
		b.settle()
		b.patience = time.AfterFunc(registerWithin, b.demote)
	}
}

// demote makes a connection that is still not registered take a slot again. Otherwise no limit would count it.
func (b *browser) demote() {
	slot, evicted := b.proxy.slots.Acquire(b.source.Addr(), b.conn)
	if evicted != nil {
		evicted.Holder.abort(causeNoPlace)
	}
	b.state.Lock()
	needed := !b.closed && b.record == nil
	if b.slot = slot; !needed {
		b.settle()
	}
	b.state.Unlock()
	if needed && slot == nil {
		b.abort(causeNoPlace)
	}
}

// own gives the connection to the session of an allowed request, unless it belongs to another one.
func (b *browser) own(request *conn) error {
	b.state.Lock()
	defer b.state.Unlock()
	if id, known := b.sessionLocked(); known && id != request.session.ID {
		return web.ErrOtherSession
	}
	if !b.counted && !b.closed {
		if b.counted = b.service.take(); !b.counted {
			return session.Refuse(session.ReasonTooMany, errors.New("connections to this service"))
		}
	}
	b.session, b.since, b.decision = request.session, request.since, request.decision
	b.keepAlives.Store(request.countsKeepAlives())
	return nil
}

// Left implements web.Gateway.
func (b *browser) Left(s session.Session) time.Duration {
	return s.UsableUntil().Sub(b.proxy.cfg.Clock.Boot())
}

// Session implements web.Gateway.
func (b *browser) Session() (session.ID, bool) {
	b.state.Lock()
	defer b.state.Unlock()
	return b.sessionLocked()
}

func (b *browser) sessionLocked() (session.ID, bool) {
	switch {
	case b.record != nil:
		return b.record.Session(), true // follows a takeover
	case b.session != nil:
		return b.session.ID, true
	}
	return session.ID{}, false
}

// Activity implements web.Gateway.
func (b *browser) Activity() (_ *session.Activity, keepAlives bool) {
	if record := b.registered.Load(); record != nil {
		return &record.Activity, b.keepAlives.Load()
	}
	return nil, false
}

// ReserveStream implements web.Gateway. Until the connection is registered, each stream takes a slot.
func (b *browser) ReserveStream() (release func(), ok bool) {
	if b.registered.Load() != nil {
		return func() {}, true
	}
	slot, evicted := b.proxy.slots.Acquire(b.source.Addr(), b.conn)
	if slot == nil {
		return nil, false
	}
	if evicted != nil {
		evicted.Holder.abort(causeNoPlace)
	}
	return func() { slot.Release() }, true
}

// LoginFailed implements web.Gateway.
func (b *browser) LoginFailed(why error) {
	c := b.snapshot()
	r := c.refusal(why)
	r.LoginFailed = true
	r.Decision = c.decision
	c.proxy.cfg.Observer.Refused(r)
}

// Explain implements web.Gateway.
func (b *browser) Explain(why error) string { return explain(b.snapshot().refusal(why)).Message }

// SendGoodbye implements web.Gateway.
func (b *browser) SendGoodbye(send func() error) (told bool) {
	c := b.snapshot()
	return c.record != nil && c.sendLast(send)
}

// Closed implements web.Gateway.
func (b *browser) Closed(own session.Reason) {
	b.client.Close()
	b.closeUpstreams()
	end := b.finalCause(own)

	b.state.Lock()
	b.closed = true
	release, patience := b.release, b.patience
	b.settle()
	b.freePlace()
	b.state.Unlock()
	if patience != nil {
		patience.Stop()
	}

	go func() { // the HTTP server must not wait for a delivery; the proxy waits for leave
		b.delivering.Wait()
		if release != nil {
			release(end.reason, end.err)
		}

		b.state.Lock()
		defer b.state.Unlock()
		b.leave()
	}()
}
