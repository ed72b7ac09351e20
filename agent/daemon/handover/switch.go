// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/hub"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// Observer is a proxy.Observer that also hears of the connections that have begun under an earlier process.
type Observer interface {
	proxy.Observer
	Adopted(*session.Connection)
}

// Config has the parts of this process. All fields are needed, except Kernel with enforcement in user space.
type Config struct {
	Version  string
	Clock    session.Clock
	Log      *slog.Logger
	Kernel   *bpf.Tagger
	Settings *settings.Live

	Table      *session.Table
	Terminator *terminator.Terminator
	Authorizer *authz.Authorizer
	Accounts   proxy.AccountPolicy
	Sessions   proxy.Sessions
	Policy     proxy.Policy
	Observer   Observer
	Hub        *hub.Hub
}

// Switch stands between the proxy and all that decides about its connections. It leads to the parts of this process,
// and after a handover to those of the newest one. It implements proxy.Sessions, Policy, Gate and
// Observer, and is safe for concurrent use.
type Switch struct {
	cfg      Config
	proxy    *proxy.Proxy // see Connect
	pages    web.Pages
	handlers [targets]http.Handler
	doors    [2]door // for the network, and for root

	// leaving is set at the commit. From then on the parts of this process may be out of date or have stopped. So what
	// they refuse waits for the new process.
	leaving atomic.Bool
	// moving is held for reading while connections and requests are added or removed here, and for writing while they
	// are handed over.
	moving sync.RWMutex
	next   atomic.Pointer[successor] // nil until then
	moved  chan struct{}             // closed when next is set

	mu     sync.Mutex
	relays []*relay // the old processes, the oldest first
}

// New returns a Switch that leads to this process.
func New(c Config) *Switch { return &Switch{cfg: c, moved: make(chan struct{})} }

// Connect gives the Switch the proxy that uses it, and the pages that know the keys of browsers. Call it before they run.
func (s *Switch) Connect(p *proxy.Proxy, pages web.Pages) { s.proxy, s.pages = p, pages }

// Moved reports whether another process has the sessions.
func (s *Switch) Moved() bool { return s.next.Load() != nil }

// settled reports whether the result of a part of this process stands. If not, it waits for the new process.
func (s *Switch) settled(err error) bool {
	if err == nil || !s.leaving.Load() {
		return true
	}
	<-s.moved
	return false
}

// here calls f unless the connections have been handed over. It returns the new process if they have.
func (s *Switch) here(f func()) *successor {
	s.moving.RLock()
	defer s.moving.RUnlock()
	next := s.next.Load()
	if next == nil {
		f()
	}
	return next
}

// ByKey implements proxy.Sessions.
func (s *Switch) ByKey(key session.Key) (session.Session, error) { return s.lookUp(lookUp{Key: key}) }

// ByAddr implements proxy.Sessions.
func (s *Switch) ByAddr(addr netip.Addr) (session.Session, error) {
	return s.lookUp(lookUp{Addr: addr})
}

func (s *Switch) lookUp(q lookUp) (session.Session, error) {
	if !s.Moved() {
		if v, err := s.lookUpHere(q); s.settled(err) {
			return v, err
		}
	}
	var a found
	if err := s.next.Load().call(kindLookUp, q, &a); err != nil {
		return session.Session{}, err
	}
	return a.Session, a.Err.err()
}

func (s *Switch) lookUpHere(q lookUp) (session.Session, error) {
	if q.Addr.IsValid() {
		return s.cfg.Sessions.ByAddr(q.Addr)
	}
	return s.cfg.Sessions.ByKey(q.Key)
}

// KeyOf is web.Pages.KeyOf.
func (s *Switch) KeyOf(r *http.Request) (key session.Key, ok bool) {
	if !s.Moved() {
		if key, ok = s.pages.KeyOf(r); ok || s.settled(session.ErrUnknownKey) {
			return key, ok
		}
	}
	err := s.next.Load().call(kindCookie, describeRequest(r), &key)
	return key, err == nil && !key.IsZero()
}

// Authorize implements proxy.Policy.
func (s *Switch) Authorize(user session.Session, service string, source netip.AddrPort) (string, error) {
	if !s.Moved() {
		if id, err := s.cfg.Policy.Authorize(user, service, source); s.settled(err) {
			return id, err
		}
	}
	var a decision
	if err := s.next.Load().call(kindAuthorize, question{user, service, source}, &a); err != nil {
		return "", err
	}
	return a.ID, a.Err.err()
}

// Grants implements proxy.AccountPolicy.
func (s *Switch) Grants(user session.Session, service string, source netip.AddrPort) ([]session.Grant, string, error) {
	if !s.Moved() {
		if grants, id, err := s.cfg.Accounts.Grants(user, service, source); s.settled(err) {
			return grants, id, err
		}
	}
	var a granted
	if err := s.next.Load().call(kindGrants, question{user, service, source}, &a); err != nil {
		return nil, "", err
	}
	return a.Grants, a.Decision, a.Err.err()
}

// Register implements proxy.Gate.
func (s *Switch) Register(c *session.Connection, client, server *net.TCPConn) (func(session.Reason, error), error) {
	var release func(session.Reason, error)
	var err error
	next := s.here(func() { release, err = s.cfg.Terminator.Register(c, client, server) })
	if next != nil || !s.settled(err) {
		release, err = nil, s.next.Load().register(c, client, server)
	}
	if err != nil {
		return nil, err
	}
	return func(reason session.Reason, err error) {
		if next := s.here(func() { release(reason, err) }); next != nil {
			next.release(c, reason, err)
		}
	}, nil
}

// RegisterUpstream implements proxy.Gate. The proxy calls it once at a time for a connection.
func (s *Switch) RegisterUpstream(c *session.Connection, server *net.TCPConn) (func(), error) {
	var release func()
	var err error
	added := upstream{Connection: c.ID}
	next := s.here(func() {
		if release, err = s.cfg.Terminator.RegisterUpstream(c, server); err == nil {
			all := c.Upstreams()
			added.Socket = all[len(all)-1]
		}
	})
	if next != nil || !s.settled(err) {
		added.Socket, err = s.next.Load().registerUpstream(added, server)
	}
	if err != nil {
		return nil, err
	}
	return func() {
		if next := s.here(release); next != nil {
			next.tell(kindUpstreamClosed, added)
		}
	}, nil
}

// BeginRequest is authz.Authorizer.BeginRequest.
func (s *Switch) BeginRequest(r *authz.OpenRequest) error {
	if !s.Moved() {
		err := s.cfg.Authorizer.BeginRequest(r) // it can wait for a policy engine, so a handover must not wait for it
		if s.here(func() {}) == nil && s.settled(err) {
			return err
		}
		s.FinishRequest(r) // it may have been handed over undecided
	}
	return s.next.Load().beginRequest(r)
}

// FinishRequest is authz.Authorizer.FinishRequest.
func (s *Switch) FinishRequest(r *authz.OpenRequest) {
	if next := s.here(func() { s.cfg.Authorizer.FinishRequest(r) }); next != nil {
		s.cfg.Authorizer.FinishRequest(r)
		next.finishRequest(r)
	}
}

// Refused implements proxy.Observer.
func (s *Switch) Refused(r proxy.Refused) {
	next := s.next.Load()
	if next == nil {
		s.cfg.Observer.Refused(r)
		return
	}
	m := refused{r, faultOf(r.Err)}
	m.Err = nil
	next.tell(kindRefused, m)
}

// Relayed implements proxy.Observer. The process that has registered the connection reports it.
func (s *Switch) Relayed(r proxy.Relayed) {
	if next := s.next.Load(); next != nil && next.hasRegistered(r.Connection) {
		next.tell(kindRelayed, relayed{r.Connection.ID, r.Session, r.Plain, r.Decision, r.UpstreamID})
	} else {
		s.cfg.Observer.Relayed(r)
	}
}

// Listener returns a listener that leaves new connections to the new process after a handover. Its Accept then waits
// for Close, so that an HTTP server goes on with the connections that it has.
func (s *Switch) Listener(l net.Listener) net.Listener {
	closed, cancel := context.WithCancel(context.Background())
	closeSocket := sync.OnceValue(l.Close)
	go func() {
		select {
		case <-s.moved:
			_ = closeSocket() // Close returns the error
		case <-closed.Done():
		}
	}()
	return &sharedListener{l, s, closed, func() error { cancel(); return closeSocket() }}
}

type sharedListener struct {
	net.Listener
	owner  *Switch
	closed context.Context
	close  func() error
}

func (l *sharedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil && l.owner.Moved() {
		<-l.closed.Done()
	}
	return c, err
}

func (l *sharedListener) Close() error { return l.close() }
