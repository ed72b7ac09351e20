// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/protocol/wire"
)

// conn is an accepted connection in one of these states:
//
//	                                     .------ changed ------.
//	                                     v                     |
//	accepted -> handshake -> session -> policy -> dial -> register -> relay -> end
//	    \___________\___________\__________\________\________\-> refused
//
// Until its session is found, it holds a slot for unauthenticated connections.
type conn struct {
	proxy  *Proxy
	id     uint64
	source netip.AddrPort // of the client; behind a balancer, it is not the peer of the socket
	via    *balanced      // nil unless the peer is a trusted balancer
	local  netip.AddrPort // of the client's socket
	client *net.TCPConn   // see detached
	sock   *socket        // client's

	// The goroutine that serves the connection sets each of these once. For a browser, browser.state guards them.
	service    *service
	session    *session.Session   // nil after the start-up of a relay, because it is large
	owner      owner              // of session; stays
	plain      bool               // the session was found by the source address, without a key
	handler    wire.Handler       // of the client's protocol; nil if that has none, or is not known yet
	tunnel     bool               // the client is "curfew connect"
	tunnelID   session.TunnelID   // also of a tunnel to a web application
	input      *session.Instant   // the last one at the user's computer; nil unless the tunnel is watched
	sharedPort bool               // the tunnel may serve other users: see alpnAccounts
	forCluster bool               // the tunnel has offered api.ALPNKubernetes
	negotiated string             // with the client, by ALPN
	keyless    bool               // the client has completed TLS without a certificate
	slot       *quota.Slot[*conn] // nil once the session is found
	counted    bool               // in service.active
	decision   string
	grants     []session.Grant // of a service with accounts; nil after the start-up
	account    string          // the one that the proxy logs in to, or ""
	since      session.Instant // before the session and the policy were read that decision depends on
	record     *session.Connection
	relay      session.Relay // ends a browser's connection; nil: conn itself
	sockets    *socketSet    // of a browser's connection; a relay sets it for its delivery, with mu held

	name       atomic.Value // its key in Proxy.names
	forwarding atomic.Bool  // a client's cancel request for it is being forwarded

	mu       sync.Mutex
	upstream *net.TCPConn    // nil until dialled
	server   netip.AddrPort  // the peer of upstream
	far      *farEnds        // nil unless that peer is far away
	route    *ConnectorRoute // behind that peer, if it is a connector
	flow     *flow           // owns both sockets; or nil
	pumps    *relay          // relays with two goroutines; or nil
	cancel   func()          // cancels the present dial, or nil
	cause    *cause          // why it was aborted, or nil
	started  *relay          // nil until the relay begins
	browser  bool            // package web relays it
}

// owner names the session and the user of a connection.
type owner struct {
	session         session.ID
	issuer, subject string
}

func ownerOf(s *session.Session) owner { return owner{s.ID, s.Identity.Issuer, s.Identity.Subject} }

// cause is the reason why a connection ends.
type cause struct {
	reason session.Reason
	err    error
}

var (
	errAborted = errors.New("aborted")

	causeDrain   = &cause{session.ReasonDrain, errAborted}
	causeAborted = &cause{session.ReasonDestroyed, errAborted}
	causeNoPlace = &cause{session.ReasonTooMany, errors.New("unauthenticated connections")}
)

// accepted serves a new connection of a listener.
func (p *Proxy) accepted(tcp *net.TCPConn, b *binding) {
	c := &conn{proxy: p, id: p.lastID.Add(1), client: tcp, service: b.service, since: p.cfg.Clock.Boot()}
	c.session = b.drill
	c.local = addrPortOf(tcp.LocalAddr())
	c.source = tcp.RemoteAddr().(*net.TCPAddr).AddrPort()
	c.source = netip.AddrPortFrom(c.source.Addr().Unmap(), c.source.Port())
	p.live.add(c)
	use := quota.Service
	if b.kind == shared {
		use = quota.Gateway // until the handshake has named a service
	}
	if err := c.checkDescriptor(use); err != nil {
		(&startup{conn: c}).fail(err)
		return
	}
	slots := p.slots
	if p.cfg.Agent.TrustsProxy(c.source.Addr()) && b.drill == nil {
		c.via, slots = &balanced{}, p.headers
	}
	if err := c.takeSlot(slots); err != nil {
		(&startup{conn: c}).fail(err)
		return
	}
	// This goroutine ends when the relay begins. That frees its stack, which the handshake has made larger.
	go c.serve(b)
}

// takeSlot gives the connection a slot that counts for its source. It may end another connection for that.
func (c *conn) takeSlot(slots *quota.Slots[*conn]) error {
	slot, evicted := slots.Acquire(c.source.Addr(), c)
	if slot == nil {
		return session.Refuse(causeNoPlace.reason, causeNoPlace.err)
	}
	if c.slot = slot; evicted != nil {
		evicted.Holder.abort(causeNoPlace)
	}
	return nil
}

// checkDescriptor refuses a client whose socket has a descriptor of the reserve.
func (c *conn) checkDescriptor(use quota.Use) error {
	if err := quota.CheckConn(c.client, use); err != nil {
		return session.Refuse(session.ReasonTooMany, err)
	}
	return nil
}

// authenticate makes the client's leg and finds the session. If it returns a leg and an error, the error can be sent
// to the client. If it returns neither, the connection was handed to the API.
func (c *conn) authenticate(b *binding) (client leg, err error) {
	if err := requireTCP(c.client); err != nil {
		return nil, session.Refuse(session.ReasonNotTCP, err)
	}
	if c.sock, err = newSocket(c.client); err != nil {
		return nil, err
	}
	if c.via != nil {
		if err := c.readHeader(); err != nil {
			return nil, err
		}
	}
	if b.kind != plain {
		in := c.records()
		if client, err = c.handshake(in, b); err != nil && in.proxyHeader && c.via == nil {
			return nil, errUntrusted
		}
		return client, err
	}
	if c.unnamed() {
		return nil, c.refusePlain(errUnnamed)
	}
	s, err := c.proxy.cfg.Sessions.ByAddr(c.source.Addr())
	if errors.Is(err, session.ErrUnknownKey) || errors.Is(err, session.ErrNotFound) {
		err = session.Refuse(session.ReasonBoundAddress, err)
	}
	if err != nil {
		return c.legForRefusal(c.refusePlain(err))
	}
	c.session, c.plain = &s, true
	c.handler = c.service.handlerFor(c)
	return &plainLeg{sock: c.sock}, nil
}

// authorize checks the policy, and the limit of connections of the service.
func (c *conn) authorize() error {
	if c.unnamed() {
		return errUnnamed
	}
	c.settle()
	if err := c.checkPolicy(); err != nil {
		return err
	}
	if c.counted = c.service.take(); !c.counted {
		return session.Refuse(session.ReasonTooMany, errors.New("connections to this service"))
	}
	return nil
}

func (c *conn) checkPolicy() (err error) {
	c.owner = ownerOf(c.session)
	if c.service.Name == session.DrillService { // it leads to no server
		return nil
	}
	if len(c.service.Accounts) > 0 {
		err = c.checkGrants()
	} else {
		c.decision, err = c.proxy.cfg.Policy.Authorize(*c.session, c.service.Name, c.source)
	}
	if err != nil {
		return orReason(session.ReasonDenied, err)
	}
	return nil
}

// attempts limits how often a connection is registered if its policy keeps changing.
const attempts = 5

// admit registers the connection in the kernel. If policy has changed since it allowed the connection, admit
// evaluates it again.
func (c *conn) admit() (release func(session.Reason, error), err error) {
	for range attempts {
		if release, err = c.register(); !errors.Is(err, session.ErrStale) {
			return release, err
		}
		if err := c.checkAgain(); err != nil {
			return nil, err
		}
	}
	return nil, session.Refuse(session.ReasonDenied, err)
}

// checkAgain reads the session and evaluates the policy anew.
func (c *conn) checkAgain() error {
	c.since = c.proxy.cfg.Clock.Boot()
	s, err := c.find()
	if err != nil {
		return err
	}
	c.session = &s
	return c.checkPolicy()
}

// find returns the present state of the session.
func (c *conn) find() (session.Session, error) {
	if c.session.Key.IsZero() {
		return c.proxy.cfg.Sessions.ByAddr(c.source.Addr())
	}
	return c.proxy.cfg.Sessions.ByKey(c.session.Key)
}

// register binds both sockets to the session in the kernel.
func (c *conn) register() (func(session.Reason, error), error) {
	if c.proxy.cutting.Load() {
		return nil, session.Refuse(session.ReasonDrain, nil)
	}
	clock := c.proxy.cfg.Clock
	c.record = session.NewConnection(c.session.ID)
	c.record.ID, c.record.Service, c.record.Source = c.id, c.service.Name, c.source
	c.record.Opened, c.record.Since, c.record.Accounts = clock.Wall(), c.since, c.accountsInUse()
	c.record.Tunnel = c.tunnelID
	if c.route != nil {
		c.record.Login = c.route.Login
	}
	if c.record.Relay = c.relay; c.relay == nil {
		c.record.Relay, c.record.Activity.LastPayload = c, c.lastPayload
		c.record.EachSocket = c.eachSocket
		c.record.Database = c.handler != nil
	} else { // package web says what is activity
		c.record.Passive = !c.countsKeepAlives()
		c.record.Activity.Follow(true)
		c.record.EachSocket = c.sockets.each
	}
	if c.input != nil && !c.countsKeepAlives() {
		c.record.Activity.Watch(*c.input)
	}
	if d := c.service.MaxDuration; d > 0 {
		c.record.Deadline = clock.Boot().Add(d)
	}
	release, err := c.proxy.cfg.Gate.Register(c.record, c.client, c.upstream)
	if errors.Is(err, session.ErrStale) {
		return nil, err
	} else if err != nil {
		return nil, c.explainRegister(err)
	}
	stop := c.watchPause(c.record, clientEnd, upstreamEnd)
	return func(reason session.Reason, err error) {
		stop()
		release(reason, err)
	}, nil
}

// orReason returns err with a reason, unless it has one already.
func orReason(reason session.Reason, err error) error {
	if session.ReasonOf(err) == session.ReasonInternal {
		return session.Refuse(reason, err)
	}
	return err
}

// handOver gives a connection without a service to the API.
func (c *conn) handOver(conn *tls.Conn) {
	c.leave()
	c.proxy.cfg.Agent.ServeAPI(conn)
}

// setDeadline sets the deadline of the client's socket, unless the connection was aborted.
func (c *conn) setDeadline(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause == nil {
		_ = c.client.SetDeadline(t) // fails on a closed socket only
	}
}

// Abort implements session.Relay.
func (c *conn) Abort() { c.abort(causeAborted) }

// abort resets both sockets, and wakes the goroutines that wait for them. It does not block, and may be called at any
// time.
func (c *conn) abort(why *cause) {
	switch why {
	case causeAborted:
		c.cancelNow(nil)
	case causeDrain:
		c.cancelAtStop()
	}
	spared := c.cancelAtEnd() || c.keepsLocks()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return
	}
	c.cause = why
	if c.cancel != nil {
		c.cancel()
	}
	if c.sockets != nil {
		c.sockets.dropDeliveries()
	}
	if c.flow != nil {
		c.flow.interrupt(spared)
		return
	}
	if c.browser { // the HTTP server sets deadlines of its own
		resetOnClose(c.client)
		c.client.Close()
		return
	}
	reset(c.client)
	reset(c.upstream)
}

// reset makes I/O fail now, and a later Close send a reset. Errors mean that the socket is closed.
func reset(tcp *net.TCPConn) {
	if tcp != nil {
		resetOnClose(tcp)
		_ = tcp.SetDeadline(time.Unix(1, 0))
	}
}

// dialing returns the context for a dial. The method abort cancels it.
func (c *conn) dialing(ctx context.Context, timeout time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancel = cancel; c.cause != nil {
		cancel()
	}
	return ctx, cancel
}

// dialled adds the socket of the upstream.
func (c *conn) dialled(l *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	tcp := l.Conn.(*net.TCPConn)
	if tcp != c.upstream {
		resetOnClose(tcp)
	}
	l.owner, c.route = c, l.route
	c.upstream, c.server, c.cancel = tcp, addrPortOf(tcp.RemoteAddr()), nil
	c.far = farEndsOf(l)
	if c.cause != nil {
		reset(tcp)
	}
}

func (c *conn) close() {
	c.client.Close()
	if c.upstream != nil {
		c.upstream.Close()
	}
}

// settle releases the slot of an unauthenticated connection.
func (c *conn) settle() {
	if c.slot != nil {
		c.slot.Release()
		c.slot = nil
	}
}

// freePlace removes the connection from those that Service.MaxConnections limits.
func (c *conn) freePlace() {
	if c.counted {
		c.counted = false
		c.service.give()
	}
}

// leave removes the connection from all counters of the proxy.
func (c *conn) leave() {
	c.settle()
	c.freePlace()
	if c.handler != nil {
		c.handler.Close()
	}
	c.unpublish()
	c.proxy.live.remove(c)
}
