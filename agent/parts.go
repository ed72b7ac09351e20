// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/gateway"
	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/identity/providerlogout"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/agent/metrics"
	"github.com/curfew-proxy/curfew/agent/replication"
	"github.com/curfew-proxy/curfew/agent/revocation"
	"github.com/curfew-proxy/curfew/agent/revocation/signals"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/agent/store"
	"github.com/curfew-proxy/curfew/agent/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/proxy"
)

// eventsKept is how many past events a new follower of "curfew events" gets.
const eventsKept = 4096

// openSessions makes the session table, fills it from the store, and makes the part that ends connections.
func (p *proxyProcess) openSessions() error {
	bootID, err := hostclock.BootID()
	if err != nil {
		return err
	}
	p.events = control.NewEvents(eventsKept)
	p.metrics = metrics.New(p.version, metrics.Sources{Sessions: func() int { return p.table.Count() },
		State: p.state, Gate: p.gateCounters, Enforcer: p.enforcerCounters, Unrevocable: p.unrevocable})
	if err := p.setUpAudit(); err != nil {
		return err
	}
	p.store, err = store.Open(store.Config{Dir: p.initial.State, BootID: bootID, Clock: p.clock,
		OnError: p.audit.StoreFailed, Mark: p.mark})
	if err != nil {
		return err
	}
	if p.alarm, err = hostclock.NewAlarm(); err != nil {
		return err
	}
	c := session.TableConfig{
		Clock: p.clock, Alarm: p.alarm, Store: p.store, Cutoffs: p.store, MaxSessions: p.initial.Sessions.Max, MaxConns: p.initial.Sessions.Connections,
		OnEnd: p.sessionEnded, OnSupersede: p.sessionTakenOver,
		OnMove:     func(id session.ID, number uint64) { p.terminator.Moved(id, number) },
		OnIdentity: func(s session.Session) { p.terminator.Renamed(s); p.authorizer.ReviewSoon(s.ID) },
	}
	var timebase *replication.Timebase
	if p.initial.Cluster.Enabled() {
		timebase = cluster.NewTimebase(p.identity.ID(), bootID, p.clock)
		c.Timebase = timebase
		c.OnChange = func(r session.Record) { p.cluster.Changed(r) }
		c.OnValidate = func(r session.Record) { p.cluster.Validated(r) }
	}
	if p.table, err = session.NewTable(c); err != nil {
		return err
	}
	if timebase != nil {
		cc := p.clusterConfig(timebase)
		cc.SCIM = func(request []byte) ([]byte, error) { return p.scim.Answer(request) }
		cc.Connections = func(query []byte) ([]byte, error) {
			view := &control.TableView{Table: p.table, Clock: p.clock} // p.view is made after the node has joined
			return control.AnswerConnections(view, query, replication.MaxAnswer)
		}
		p.cluster = cluster.New(cc)
	}
	p.setUpTerminator()
	return p.restoreSessions()
}

// sessionEnded is session.TableConfig.OnEnd. The connections come first.
func (p *proxyProcess) sessionEnded(e session.Ending) {
	p.terminator.End(e)
	p.cluster.Ended(e)
	p.tokens.RevokeSession(e.Session.ID)
}

// sessionTakenOver is session.TableConfig.OnSupersede. Policy is asked again, because the user may be in other groups now.
func (p *proxyProcess) sessionTakenOver(o session.Takeover) {
	p.terminator.TakenOver(o)
	p.log.Info("session replaced by another", "session", o.Old.ID, "by", o.New.ID, "connections", len(o.Conns))
	if len(o.Conns) > 0 {
		p.authorizer.ReviewSoon(o.New.ID)
	}
}

func (p *proxyProcess) setUpTerminator() {
	c := terminator.Config{
		Table: p.table, Clock: p.clock, Log: p.log, State: p.initial.State, StateEvents: p.stateEvents, Kernel: p.kernel,
		Admit:  func(service string) error { return p.cluster.Admit(service) },
		Limits: func(service string) (time.Duration, bool) { return p.config.Load().connectionLimits(service) },
		Stale:  func(c *session.Connection) bool { return p.authorizer.Stale(c) },
		Closed: p.audit.ConnectionClosed, Ended: p.audit.SessionEnded, StatementsCut: p.audit.StatementsCut,
		KilledLocally: p.killedLocally,
	}
	if p.kernel != nil {
		c.Destroy = func(ctx context.Context, number uint64, sockets []session.Socket) ([]bpf.Outcome, error) {
			report, err := p.enforcer.Kill(ctx, number, sockets)
			return report.Outcomes, err
		}
	}
	p.terminator = terminator.New(c)
}

// killedLocally is terminator.Config.KilledLocally.
func (p *proxyProcess) killedLocally(req api.KillRequest, res api.KillResult, by api.Caller, at time.Time) {
	p.revoker.KilledLocally(req, by.Name, at)
	p.audit.KilledLocally(req, res, by, at)
}

func (p *proxyProcess) restoreSessions() error {
	cutoffs, err := p.store.LoadCutoffs()
	if err != nil {
		return err
	}
	for _, c := range cutoffs {
		p.table.RestoreCutoff(c)
	}
	sessions, err := p.store.Load()
	if err != nil {
		return err
	}
	for _, s := range sessions {
		if p.cluster != nil {
			p.cluster.Recall(&s)
		}
		if err := p.table.Restore(s); err != nil {
			return fmt.Errorf("restore sessions: %w", err)
		}
	}
	p.log.Info("sessions restored", "live", p.table.Count(), "all", len(sessions))
	return nil
}

func (p *proxyProcess) setUpPolicy() error {
	p.authorizer = authz.NewAuthorizer(authz.AuthorizerConfig{Table: p.table, Clock: p.clock, Log: p.log, Count: p.metrics.PolicyAnswer, Cut: p.terminator.Cut})
	return useNow(p.authorizer.Prepare(p.initial.policy()))
}

// useNow uses what a Prepare method returns, without waiting for other parts.
func useNow(use func(), err error) error {
	if err == nil {
		use()
	}
	return err
}

// setUpRevocation makes the parts that end sessions by order, and ends those that were ordered to end while the agent was down.
func (p *proxyProcess) setUpRevocation() error {
	c := revocation.Config{
		Table: p.table, Clock: p.clock, Log: p.log,
		Retention: func() time.Duration { // a reload may have changed the timeout
			return 2 * max(p.initial.Sessions.AbsoluteTimeout, p.config.Load().Sessions.AbsoluteTimeout)
		},
		AskProviders: p.tokens.Revalidate, HasTokens: p.tokens.CanRevalidate, Review: p.authorizer.Review,
		Issuers: func() map[string]time.Duration { return p.config.Load().issuers() },
	}
	if p.cluster != nil {
		c.Cluster = p.cluster
	}
	p.revoker = revocation.New(c)
	if err := p.openSCIM(); err != nil {
		return err
	}
	p.signals = signals.NewReloadable()
	if err := useNow(p.prepareSignals(p.initial)); err != nil {
		return err
	}
	if err := p.terminator.ApplyEarlierLocalKills(); err != nil {
		return err
	}
	orphaned, err := p.tokens.Load()
	if err != nil {
		return err
	}
	p.revoker.EndOrphaned(orphaned, identity.ProviderRemovedEnd())
	return nil
}

// operator implements control.Actor.
type operator struct {
	*revocation.Killer
	createSession func(req api.CreateSessionRequest, by api.Caller) (api.CreateSessionResult, error)
}

// CreateSession implements control.Actor.
func (o operator) CreateSession(_ context.Context, req api.CreateSessionRequest, by api.Caller) (api.CreateSessionResult, error) {
	return o.createSession(req, by)
}

func (p *proxyProcess) createSession(req api.CreateSessionRequest, by api.Caller) (api.CreateSessionResult, error) {
	s, err := p.registry.CreateByOperator(req, by)
	if err != nil {
		return api.CreateSessionResult{}, err
	}
	return api.CreateSessionResult{Session: p.view.Session(s, nil), CA: string(p.cert.Authorities()), Gateway: p.config.Load().gateway()}, nil
}

// reauthenticate returns the kinds of ends after which people must authenticate again.
func (p *proxyProcess) reauthenticate() []string {
	return p.config.Load().Sessions.ReauthenticateAfter()
}

func (p *proxyProcess) setUpControl() error {
	p.view = &control.TableView{Table: p.table, Clock: p.clock, ConfiguredServices: func() []api.ServiceInfo { return p.config.Load().serviceInfos() }, AgentStatus: p.status}
	p.killer = revocation.NewKiller(revocation.KillerConfig{Table: p.table, Clock: p.clock, Terminator: p.terminator, Cluster: p.cluster,
		Describe: p.view.Connection, Record: p.audit.Killed, Announce: p.cluster.Announce,
		Revoker: p.revoker, RecordLock: p.audit.LockChanged, AllNodes: p.cluster.AllNodes, Reauthenticate: p.reauthenticate})
	streams := &signals.Admin{Signals: p.signals, URL: func() string { return p.config.Load().URL }}
	p.control = control.New(control.Config{View: p.view, Actor: operator{p.killer, p.createSession}, Audit: p.searchTrail, Cluster: p.clusterControl(), Streams: streams,
		Trials: p, Locks: p.killer, Recorder: p.audit, Events: p.events, Metrics: p.metrics.Handler(), Log: p.log,
		AskConnections: p.cluster.AskConnections, Drain: p.orderDrain})
	return nil
}

func (p *proxyProcess) setUpProxy() error {
	services, err := p.services(p.initial)
	if err != nil {
		return err
	}
	signIn := p.cluster.Forward(p.signIn)
	p.gateway = gateway.New(gateway.Config{Addr: net.TCPAddrFromAddrPort(p.initial.Listen[0]), Handler: p.gatewayHandler(signIn), Revokes: revokes, Log: p.log})
	p.gateway.Misdirected = func(host string) bool { return p.proxy.IsApplication(host) }
	p.gateway.HealthCheck = p.healthCheck
	l := p.initial.Limits
	p.proxy, err = proxy.New(proxy.Config{
		Services: services, Gateway: addresses(p.initial.Listen), API: p.gateway.Take, Pages: p.signIn.Applications(signIn, p.appTokens, p.appTokens.Keys(p.cluster.AppKeys, p.cluster.IsRemoved)),
		Sessions: p.registry, Policy: p.proxyPolicy(),
		Gate: p.terminator, Observer: p.audit, Certificate: p.cert.Get, Clock: p.clock, Logger: p.log,
		APIHTTP2: true, URL: func() string { return p.config.Load().URL },
		TrustedProxy: p.trustsProxy, HealthCheck: p.healthCheck,
		Limits: proxy.Limits{Handshake: l.HandshakeTimeout, Unauthenticated: l.Unauthenticated, UnauthenticatedPerSource: l.UnauthenticatedPerSource},
	})
	return err
}

// gatewayHandler serves the requests that end sessions, and the sign-in API.
func (p *proxyProcess) gatewayHandler(signIn http.Handler) http.Handler {
	mux := http.NewServeMux()
	logout := p.logoutHandler()
	for _, path := range providerlogout.Paths() {
		mux.Handle(path, logout)
	}
	for _, path := range signals.Paths() {
		mux.Handle(path, p.signals)
	}
	mux.Handle(saml.PathMetadata, p.saml)
	mux.Handle(api.PathAdmin, p.adminHandler())
	mux.Handle("/", identity.LimitForms(signIn))
	return mux
}

// revokes reports whether a request to the gateway can end sessions.
func revokes(r *http.Request) bool {
	for _, path := range append(signals.Paths(), providerlogout.Paths()...) {
		if strings.HasPrefix(r.URL.Path, path) {
			return true
		}
	}
	return r.URL.Path == api.PathSession && r.Method == http.MethodDelete || r.URL.Path == api.PathAdmin+"v1/kill" ||
		r.URL.Path == api.PathAdmin+"v1/locks" && r.Method == http.MethodPost
}

// serveMetrics serves Prometheus metrics on a TCP listener, if one is configured.
func (p *proxyProcess) serveMetrics(ctx context.Context) error {
	addr := p.initial.Metrics
	if !addr.IsValid() {
		return nil
	}
	network := "tcp"
	if addr.Addr().Is4() {
		network = "tcp4" // for Go, "tcp" with 0.0.0.0 means IPv6 addresses, too
	}
	l, err := net.Listen(network, addr.String())
	if err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", p.metrics.Handler())
	l = proxy.SkipHeaders(gateway.KeepReserve(l.(*net.TCPListener)), p.trustsProxy, p.log)
	return gateway.Serve(ctx, l, &http.Server{Handler: gateway.HealthCheck(p.healthCheck).Before(mux)}, p.log)
}
