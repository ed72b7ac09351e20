// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/curfew-proxy/curfew/internal/net/quota"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// Sessions finds the session of a connection. The error is session.ErrUnknownKey, a *session.EndedError or a *session.Refusal.
// Implementations are safe for concurrent use.
type Sessions interface {
	ByKey(session.Key) (session.Session, error)
	ByAddr(netip.Addr) (session.Session, error)
}

// Policy decides whether a session may use a service. Any error means no. Decision is the ID of the decision in the log of an outside
// policy engine. It may be empty, and may come with an error. Authorize may wait for a limited time.
type Policy interface {
	Authorize(s session.Session, service string, source netip.AddrPort) (decision string, err error)
}

// Gate binds both sockets of a connection to its session in the kernel. It sets the fields Client, Upstream, PermitGoodbye and Activity.Wake of c, and the
// keepalive of both sockets. It must not use client and upstream after it has returned. After session.ErrStale, the proxy must check the
// policy again.
//
// The proxy calls release once, after it has closed both sockets. The reason session.ReasonDestroyed means that the sockets were destroyed
// in the kernel.
type Gate interface {
	Register(c *session.Connection, client, upstream *net.TCPConn) (release func(session.Reason, error), err error)
	// RegisterUpstream binds another upstream socket of a browser's connection. The proxy calls release after closing it.
	RegisterUpstream(c *session.Connection, upstream *net.TCPConn) (release func(), err error)
}

// Observer logs and counts connections. Its methods must not block.
type Observer interface {
	// Refused is called once for each connection that is not relayed.
	Refused(Refused)
	// Relayed is called once for each other connection, when the relay begins.
	Relayed(Relayed)
}

// Refused describes a refused connection.
type Refused struct {
	Service  string // empty if unknown
	Source   netip.AddrPort
	Session  *session.Session // nil if none was found
	Reason   session.Reason
	Err      error
	Decision string // see Policy
	Account  string // that was chosen, or ""
	// LoginFailed says that the proxy could not log in to Account or to a cluster, which only an operator can mend.
	LoginFailed bool
	Tunnel      session.TunnelID // of a tunnel that ends with this refusal, or zero
}

// Relayed describes a relayed connection.
type Relayed struct {
	Connection *session.Connection
	Session    session.Session
	Plain      bool   // the session was found by the source address of the client, not by its key
	Decision   string // see Policy
	UpstreamID uint32 // of the connection in the logs of a MySQL server with accounts, or 0
}

// Agent is the program around the proxy. Its answers can change with each reload, and it is safe for concurrent use.
type Agent interface {
	// Certificate returns the certificate that the proxy shows to clients.
	Certificate(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Declines reports whether a client at the gateway should use another node for a service, or for the API if the
	// name is empty.
	Declines(hello *tls.ClientHelloInfo, service string) bool
	// ServeAPI takes over a connection to the gateway without a service. The client may have any certificate or none.
	ServeAPI(*tls.Conn)
	// URL returns the public URL of the gateway. Plain HTTP to its host is redirected.
	URL() string
	// TrustsProxy reports whether an address is that of a load balancer, which must send PROXY headers.
	TrustsProxy(netip.Addr) bool
	// HealthCheck responds to the health checks on the gateway that do not reach the API. Status 0: the request is none.
	HealthCheck(*http.Request) (status int, text string)
	// AccountHint says how a user can get an account that policy refuses, or returns "".
	AccountHint(s session.Session, service, account string, source netip.AddrPort) string
	// KeepAlive returns the longest silence on a leg to a tunnel's client or a connector, which must be positive.
	KeepAlive() time.Duration
}

// Config of a Proxy.
type Config struct {
	// Node is the name of this node. The proxy refuses a tunnel to SERVICE.OTHER-NODE. Optional.
	Node string

	Services []Service
	// Gateway has the addresses of the shared port, where the TLS server name selects the service.
	Gateway []string
	// Listeners are open already, by their addresses. New takes those that it needs out of the map. It may be nil.
	Listeners map[string]*net.TCPListener

	Agent    Agent
	Sessions Sessions
	Policy   Policy
	Gate     Gate
	Observer Observer
	Pages    web.Pages // signs browsers in; nil if no service has ProtocolHTTP
	// Accounts and Signer may be nil if no service has accounts.
	Accounts AccountPolicy
	Signer   Signer
	// Connectors may be nil if no service has At.
	Connectors Connectors
	// Statements gets the statements that may outlive their connections. Only databases need it.
	Statements *statements.List
	// Clock dates connections and their service limits.
	Clock session.Clock

	Limits Limits
	Logger *slog.Logger
}

// Proxy relays connections to services. It is safe for concurrent use.
//
//	New (listeners open) -> Run (serving) -> WindDown (waits for the relays, closes the listeners) -> Run returns
type Proxy struct {
	cfg    Config
	log    *slog.Logger
	slots  *quota.Slots[*conn] // for unauthenticated connections
	live   registry
	loops  []*loop
	web    *web.Server
	lastID atomic.Uint64

	names       sync.Map           // by which clients cancel statements of live connections: see conn.publish
	wrongKeys   quota.FailureLimit // in cancel requests
	refused     sync.Map           // by accountOf: the *routes whose password for a cancel the server has refused
	cancelSlots sync.Map           // see slotsFor

	mongoDBCancellers sync.Map // by their slots

	starting startCounts
	headers  *quota.Slots[*conn] // for connections that wait for a PROXY header

	routes atomic.Pointer[routes]

	mu        sync.Mutex
	listeners map[string]*listener     // by configured address
	counts    map[string]*atomic.Int64 // relayed connections by service; Update keeps them
	group     *errgroup.Group          // nil unless running
	closed    bool

	connectors []string // see SetConnectors

	cutting atomic.Bool // see cutAll
}

// New returns a Proxy with open listeners. The caller must call Run or Close.
func New(c Config) (*Proxy, error) {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	p := &Proxy{
		cfg:       c,
		log:       c.Logger,
		slots:     c.Limits.slots(),
		headers:   c.Limits.headerSlots(),
		listeners: make(map[string]*listener),
		counts:    make(map[string]*atomic.Int64),
	}
	p.web = web.New(web.Config{Sessions: c.Sessions.ByKey, Pages: c.Pages, Log: c.Logger})
	err := p.openLoops()
	if err == nil {
		err = p.Update(c.Services)
		p.cfg.Listeners = nil
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// openLoops makes a loop for every second processor of Go. Busy loops keep theirs, and the others are for handshakes,
// kills and the collector. So GOMAXPROCS should be twice the number of CPUs.
func (p *Proxy) openLoops() error {
	n := (runtime.GOMAXPROCS(0) + 1) / 2
	for range n {
		l, err := newLoop(n)
		if err != nil {
			return err
		}
		p.loops = append(p.loops, l)
	}
	return nil
}

func (p *Proxy) closeLoops() {
	for _, l := range p.loops {
		l.close()
	}
}

// Run serves until ctx is done. Then it closes all connections, and returns nil. To let connections end by
// themselves, call WindDown first.
func (p *Proxy) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	p.mu.Lock()
	if p.group != nil || p.closed {
		p.mu.Unlock()
		return errors.New("proxy: Run called twice or after Close")
	}
	p.group = group
	for _, l := range p.listeners {
		p.startLocked(l)
	}
	p.mu.Unlock()

	var loops sync.WaitGroup
	for _, l := range p.loops {
		loops.Go(l.run)
	}
	group.Go(func() error {
		<-ctx.Done()
		p.Close()
		return nil
	})
	group.Go(func() error { return p.web.Run(ctx) })
	group.Go(func() error {
		p.sendFillers(ctx)
		return nil
	})
	err := group.Wait()
	p.live.closeAll()
	_ = p.live.waitEmpty(context.Background()) // cannot fail without a deadline
	for _, l := range p.loops {
		l.stop()
	}
	loops.Wait()
	p.closeLoops()
	return err
}

// Update replaces the services. It keeps the listeners whose addresses stay, and all connections. After an error, nothing has changed.
// Package config must have checked the services.
func (p *Proxy) Update(services []Service) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return net.ErrClosed
	}
	r, bindings, err := p.planLocked(services)
	if err != nil {
		return err
	}
	opened, err := p.openLocked(bindings)
	if err != nil {
		return err
	}
	p.routes.Store(r)
	for addr, l := range p.listeners {
		if b, wanted := bindings[addr]; wanted {
			l.bind.Store(b)
		} else {
			l.close()
			delete(p.listeners, addr)
		}
	}
	for addr, l := range opened {
		p.listeners[addr] = l
		if p.group != nil {
			p.startLocked(l)
		}
	}
	return nil
}

// planLocked returns the routes of services, and the bindings of their addresses.
func (p *Proxy) planLocked(services []Service) (*routes, map[string]*binding, error) {
	r := &routes{services: make(map[string]*service, len(services)), hosts: make(map[string]*service)}
	r.node = strings.ToLower(p.cfg.Node)
	r.gateway = p.gatewayHost()
	r.accounts = CancelAccountsOf(services)
	if before := p.routes.Load(); before != nil {
		r.formerAccounts = before.accounts
	}
	bindings := make(map[string]*binding)
	bind := func(addr string, b *binding) error {
		if _, taken := bindings[addr]; taken {
			return fmt.Errorf("address %s is used twice", addr)
		}
		bindings[addr] = b
		return nil
	}
	for _, s := range services {
		if s.At != nil {
			r.forConnectors = append(r.forConnectors, s)
			continue
		}
		svc := newService(s, p.countLocked(s.Name), &p.routes)
		r.add(svc)
		for _, addr := range s.Listen {
			if err := bind(addr, &binding{kind: dedicated, service: svc}); err != nil {
				return nil, nil, fmt.Errorf("service %s: listen: %w", s.Name, err)
			}
		}
		for _, addr := range s.ListenPlain {
			if err := bind(addr, &binding{kind: plain, service: svc}); err != nil {
				return nil, nil, fmt.Errorf("service %s: listen_plain: %w", s.Name, err)
			}
		}
	}
	p.addConnectorsLocked(r, nil)
	for _, addr := range p.cfg.Gateway {
		if err := bind(addr, &binding{kind: shared}); err != nil {
			return nil, nil, fmt.Errorf("main port: %w", err)
		}
	}
	return r, bindings, nil
}

// openLocked opens the missing listeners for bindings: all or none.
func (p *Proxy) openLocked(bindings map[string]*binding) (map[string]*listener, error) {
	opened := make(map[string]*listener)
	for addr, b := range bindings {
		if p.listeners[addr] != nil {
			continue
		}
		l, err := p.listen(addr)
		if err != nil {
			for _, l := range opened {
				l.close()
			}
			return nil, err
		}
		l.bind.Store(b)
		opened[addr] = l
	}
	return opened, nil
}

func (p *Proxy) startLocked(l *listener) {
	p.group.Go(func() error {
		l.serve(p.log, p.accepted)
		return nil
	})
}

// Close closes the listeners. Connections go on until the context of Run is done.
func (p *Proxy) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.group == nil && !p.closed {
		p.closeLoops()
	}
	p.closed = true
	for addr, l := range p.listeners {
		l.close()
		delete(p.listeners, addr)
	}
}

// Probe takes each lock of the proxy once. It does not return if the proxy is deadlocked.
func (p *Proxy) Probe() {
	p.live.len()
	p.mu.Lock()
	defer p.mu.Unlock()
}

// Health returns nil if Run is running and all listeners accept connections.
func (p *Proxy) Health() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.group == nil {
		return errors.New("proxy is not serving")
	}
	for addr, l := range p.listeners {
		if err := l.fault.Load(); err != nil {
			return fmt.Errorf("listener %s: %w", addr, *err)
		}
	}
	return nil
}

// IsApplication reports whether the Host header of a request names a web application.
func (p *Proxy) IsApplication(host string) bool {
	name, _, _ := strings.Cut(host, ":")
	return p.routes.Load().hosts[strings.Map(asciiLower, name)] != nil
}

// Addrs returns the real address of each listener, by its configured address.
func (p *Proxy) Addrs() map[string]netip.AddrPort {
	p.mu.Lock()
	defer p.mu.Unlock()
	addrs := make(map[string]netip.AddrPort, len(p.listeners))
	for addr, l := range p.listeners {
		addrs[addr] = l.Addr().(*net.TCPAddr).AddrPort()
	}
	return addrs
}
