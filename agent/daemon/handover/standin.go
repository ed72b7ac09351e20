// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy"
)

// standIn stands in the table for a connection of an old process. It implements session.RemoteRelay.
type standIn struct {
	relay   *relay
	record  *session.Connection
	cancels bool
	payload [2]atomic.Int64 // see activity

	// Only for the reader of the link.
	release   func(session.Reason, error)
	upstreams []standInUpstream
	announced bool
	name      proxy.CancelName
	unpublish func() // of name; or nil
}

type standInUpstream struct {
	session.Socket
	release func()
}

func newStandIn(r *relay, m *connection) *standIn {
	c := &standIn{relay: r, record: session.NewConnection(m.Session), cancels: m.Cancels}
	v := c.record
	v.ID, v.Service, v.Source, v.Client, v.Upstream = m.ID, m.Service, m.Source, m.Client, m.Upstream
	v.Opened, v.Deadline, v.Since, v.Passive, v.Relay = m.Opened.Local(), m.Deadline, m.Since, m.Passive, c
	v.Accounts = m.Accounts
	v.Grants = m.Grants
	v.Tunnel = m.Tunnel
	v.Login = m.Login
	v.Database = m.Database
	if v.Activity.Both = m.Both; m.Cancels { // the others are browsers, whose payload says nothing
		v.Activity.LastPayload = func(leg session.Leg) session.Instant {
			return session.Instant(c.payload[leg-session.ClientLeg].Load())
		}
	}
	if input := m.Activity.State.Watched.Input; input != 0 {
		v.Activity.Watch(input)
	}
	v.Activity.Mirror(m.Activity.State)
	return c
}

// adopt makes the stand-in for a connection that is registered already.
func (r *relay) adopt(m *connection) (err error) {
	cfg, c := &r.owner.cfg, newStandIn(r, m)
	if r.conns[m.ID] != nil {
		return errUnknownConnection
	}
	if m.Why != nil {
		c.record.SetEnd(session.ConnectionEnd{At: m.End, Why: m.Why})
	}
	if c.release, err = cfg.Terminator.AdoptConnection(c.record); err != nil {
		return err
	}
	cfg.Authorizer.Adopt(c.record, m.EngineEnds)
	for _, s := range m.Further {
		c.addUpstream(s, cfg.Terminator.AdoptUpstream(c.record, s))
	}
	if c.announced = m.Announced; c.announced {
		cfg.Observer.Adopted(c.record)
	}
	r.add(c)
	c.note(m.Activity)
	return nil
}

func (r *relay) add(c *standIn) {
	c.count(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns[c.record.ID] = c
}

// count changes the number that max_connections limits.
func (c *standIn) count(n int) { c.relay.owner.proxy.CountElsewhere(c.record.Service, n) }

func (c *standIn) describe() connection {
	m := describe(c.record)
	m.EngineEnds = c.relay.owner.cfg.Authorizer.EngineEnds(c.record)
	m.Cancels, m.Announced, m.Further, m.Activity.Name = c.cancels, c.announced, nil, c.name
	for _, u := range c.upstreams {
		m.Further = append(m.Further, u.Socket)
	}
	for leg := range c.payload {
		m.Activity.Payload[leg] = session.Instant(c.payload[leg].Load())
	}
	return m
}

func (c *standIn) announce(m relayed) {
	if !c.announced {
		c.announced = true
		c.relay.owner.cfg.Observer.Relayed(proxy.Relayed{Connection: c.record, Session: m.Session, Plain: m.Plain,
			Decision: m.Decision, UpstreamID: m.UpstreamID})
	}
}

func (c *standIn) note(a activity) {
	for leg, at := range a.Payload {
		c.payload[leg].Store(max(int64(at), c.payload[leg].Load()))
	}
	c.record.Activity.Mirror(a.State)
	if c.unpublish == nil && a.Name != (proxy.CancelName{}) {
		c.name = a.Name
		c.unpublish = c.relay.owner.proxy.PublishElsewhere(a.Name, c.record, c.relay.forwardCancel)
	}
}

func (c *standIn) addUpstream(s session.Socket, release func()) {
	c.count(1)
	c.upstreams = append(c.upstreams, standInUpstream{s, release})
}

func (c *standIn) closeUpstream(s session.Socket) {
	if i := slices.IndexFunc(c.upstreams, func(u standInUpstream) bool { return u.Cookie == s.Cookie }); i >= 0 {
		c.upstreams[i].release()
		c.upstreams = slices.Delete(c.upstreams, i, i+1)
		c.count(-1)
	}
}

func (c *standIn) closed(m closed) {
	if c.note(m.Activity); m.Interrupted {
		c.record.SetInterrupted()
	}
	c.close(m.Reason, m.Err.err())
}

func (c *standIn) close(reason session.Reason, err error) {
	for len(c.upstreams) > 0 {
		c.closeUpstream(c.upstreams[0].Socket)
	}
	if c.unpublish != nil {
		c.unpublish()
	}
	c.count(-1)
	c.relay.mu.Lock()
	delete(c.relay.conns, c.record.ID)
	c.relay.mu.Unlock()
	c.release(reason, err)
}

// Abort implements session.Relay.
func (c *standIn) Abort() { _ = c.relay.link.tell(kindAbort, c.record.ID) } // the reader notices the end of the link

// MoveDeadline is for the terminator.
func (c *standIn) MoveDeadline(at session.Instant) {
	_ = c.relay.link.tell(kindDeadline, deadline{c.record.ID, at}) // the reader notices the end of the link
}

// Goodbye implements session.Relay. Clients are told through End.
func (c *standIn) Goodbye(error, func(bool)) bool { return false }

const (
	// orderPatience is how long the destruction of sockets waits for an old process that says nothing.
	orderPatience = 500 * time.Millisecond
	// orderLifetime limits that wait for one that only talks of other things.
	orderLifetime = 5 * time.Second
)

// End implements session.RemoteRelay.
func (c *standIn) End(why error) (wait func() session.Relay) {
	r, clock := c.relay, c.relay.owner.cfg.Clock
	e := &ending{standIn: c, begun: make(chan begun, 1)}
	r.asked.CompareAndSwap(0, int64(clock.Boot()))
	if forget, err := r.link.ask(kindEnd, order{c.record.ID, faultOf(why)}, e.replied); err == nil {
		time.AfterFunc(statements.MaxHold, forget)
	}
	limit := clock.Boot().Add(orderLifetime)
	return func() session.Relay {
		for e.result = e.silence(); ; {
			now := clock.Boot()
			r.asked.CompareAndSwap(0, int64(now)) // it has said something else
			left := min(session.Instant(r.asked.Load()).Add(orderPatience), limit).Sub(now)
			select {
			case e.result = <-e.begun:
				return e
			case <-r.link.closed:
			case <-time.After(left):
				if left > 0 {
					continue
				}
			}
			select {
			case e.result = <-e.begun:
			default:
			}
			return e
		}
	}
}

// ending is an end that an old process carries out. It implements session.Relay and session.Canceller with the
// replies of that process.
type ending struct {
	*standIn
	begun      chan begun
	result     begun
	keepsLocks bool // KeepLocks was called
	accepted   promise[bool]
	cancelled  promise[session.Statements]
	told       promise[bool]
}

// silence is the result if the process does not answer: nothing shows that no statement runs.
func (e *ending) silence() (b begun) {
	if e.record.Database {
		b.Running = 1
	}
	return b
}

func (e *ending) replied(f *frame) {
	e.relay.asked.Store(0)
	_ = with(f, func(p progress) { // a process that sends nonsense counts as silent
		switch {
		case p.Accepted:
			e.accepted.keep(true)
		case p.Cancelled != nil:
			e.cancelled.keep(*p.Cancelled)
		case p.Goodbye != nil:
			if p.Goodbye.Interrupted {
				e.record.SetInterrupted()
			}
			e.told.keep(p.Goodbye.Told)
		case p.Begun != nil:
			select {
			case e.begun <- *p.Begun:
			default:
			}
		}
	})
}

func (e *ending) Cancel(done func(session.Statements)) int {
	if e.result.Running <= 0 {
		return 0
	}
	e.cancelled.then(done)
	return e.result.Running
}

// Listens is for statements.Listens.
func (e *ending) Listens() bool { return e.result.Listens }

// AfterCancel implements statements.LockWaiter.
func (e *ending) AfterCancel(f func()) {
	if !e.result.Patient {
		go f()
		return
	}

	e.accepted.then(func(bool) { f() })
	time.AfterFunc(statements.MaxHold, func() { e.accepted.keep(false) }) // the process may die first
}

// InTransaction implements statements.LockHolder.
func (e *ending) InTransaction() bool { return e.result.InTransaction }

// KeepLocks implements statements.LockHolder.
func (e *ending) KeepLocks() (free func()) {
	if !e.result.KeepsLocks {
		return nil
	}
	e.keepsLocks = true
	return e.freeLocks
}

func (e *ending) freeLocks() {
	if e.result.Patient { // otherwise only the destruction of the socket frees them early
		_ = e.relay.link.tell(kindFreeLocks, e.record.ID) // the reader notices the end of the link
	}
}

func (e *ending) Goodbye(_ error, done func(told bool)) bool {
	if e.result.KeepsLocks && !e.keepsLocks { // the old process has kept them just in case
		e.freeLocks()
	}
	if e.result.Tells {
		e.told.then(done)
	}
	return e.result.Tells
}

// promise calls a function with a value, once, when it has both. The zero value is ready.
type promise[T any] struct {
	mu    sync.Mutex
	value *T
	use   func(T)
}

func (p *promise[T]) keep(value T) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.value == nil {
		if p.value = &value; p.use != nil {
			go p.use(value)
		}
	}
}

func (p *promise[T]) then(use func(T)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.use = use; p.value != nil {
		go use(*p.value)
	}
}
