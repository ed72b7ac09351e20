// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/authz"
	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/cluster/replication"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/revocation"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/gossip"
	"github.com/curfew-proxy/curfew/gossip/mesh"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/session/store"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakekill"
	"github.com/curfew-proxy/curfew/test/kit/fakenode"
	"github.com/curfew-proxy/curfew/test/kit/faketable"
	"github.com/curfew-proxy/curfew/test/kit/memnet"
)

var quiet = slog.New(slog.DiscardHandler)

// simHost has what outlasts a process. It implements session.Clock.
type simHost struct {
	site    *simulation
	name    string
	addr    netip.AddrPort
	dir     string
	booted  atomic.Pointer[time.Time]
	process *process // nil while it is stopped
}

func (h *simHost) Boot() session.Instant   { return session.Instant(time.Since(*h.booted.Load())) }
func (h *simHost) Coarse() session.Instant { return h.Boot() }
func (h *simHost) Wall() time.Time         { return time.Now() }

// process has the parts of a proxy process, wired as in package agent.
type process struct {
	host   *simHost
	ctx    context.Context
	cancel context.CancelFunc
	parts  sync.WaitGroup

	carrier    *memnet.Node
	store      *store.Store
	timebase   *replication.Timebase
	table      *session.Table
	members    *gossip.Cluster
	engine     *replication.Engine
	terminator *terminator.Terminator
	authorizer *authz.Authorizer
}

func (h *simHost) start(rebooted bool) {
	if rebooted {
		h.booted.Store(new(time.Now().Add(-10 * time.Second)))
	}

	p := &process{host: h}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.openTable()
	p.setUpPolicy()
	p.joinCluster()
	p.restoreSessions()

	revoker := revocation.New(revocation.Config{Table: p.table, Clock: h, Log: quiet, HasTokens: p.hasTokens,
		Orders: fakekill.Executor(kill.Config{Table: p.table, Clock: h}),
		Providers: func() revocation.Providers {
			return fakekill.Providers{simulatedIssuer: simulated.every + simulated.grace}
		}})
	for _, run := range []func(context.Context) error{p.store.Run, p.table.Run, p.engine.Run, p.members.Run,
		p.terminator.Run, p.authorizer.Run, revoker.Run, p.revalidate} {
		p.parts.Go(func() {
			if err := run(p.ctx); err != nil {
				h.site.t.Errorf("%s: %v", h.name, err)
			}
		})
	}
	h.process = p
}

func (h *simHost) stop(orderly bool) {
	p := h.process
	if p == nil {
		return
	}
	h.process = nil

	if orderly {
		p.table.PublishActivity()
		kit.Check(h.site.t, p.members.Leave(2*time.Second))
	}
	p.cancel()
	p.parts.Wait()
	kit.Check(h.site.t, errors.Join(p.members.Close(), p.carrier.Close(), p.store.Close()))
}

func (p *process) openTable() {
	h := p.host
	bootID := h.booted.Load().String()

	var err error
	p.store, err = store.Open(store.Config{Dir: h.dir, BootID: bootID, Clock: h, OnError: func(error) {}})
	kit.Check(h.site.t, err)

	p.timebase = cluster.NewTimebase(h.name, bootID, h)
	hooks := &faketable.Hooks{
		OnChange:   func(r session.Record) { p.engine.Changed(r) },
		OnValidate: func(r session.Record) { p.engine.Validated(r) },
		OnSuspend:  func(s session.Suspension) { p.terminator.Suspend(s) },
		OnGrant:    func(holder session.Identity) { p.authorizer.ReviewGrants(p.ctx, holder) },
		OnEnd: func(e session.Ending) {
			p.terminator.End(e)
			p.engine.Ended(e)
		},
		OnSupersede: func(o session.Takeover) {
			p.terminator.TakenOver(o)
			p.authorizer.ReviewSoon(o.New.ID)
		},
	}
	p.table, err = session.NewTable(session.TableConfig{Clock: h, Store: p.store, Cutoffs: p.store, Timebase: p.timebase,
		Observer: hooks, Peers: hooks})
	kit.Check(h.site.t, err)
	p.table.SetIdleGrace(idleGrace)
}

func (p *process) restoreSessions() {
	t := p.host.site.t
	cutoffs, err := p.store.LoadCutoffs()
	kit.Check(t, err)
	for _, c := range cutoffs {
		p.table.RestoreCutoff(c)
	}

	sessions, err := p.store.Load()
	kit.Check(t, err)
	for _, s := range sessions {
		if s.Ended == nil {
			p.timebase.Adopt(s.Origin, time.Duration(s.Until)-time.Duration(s.Ends), 10*time.Millisecond)
		}
		kit.Check(t, p.table.Restore(s))
	}
}

func (p *process) setUpPolicy() {
	p.terminator = terminator.New(terminator.Config{Table: p.table, Clock: p.host, Log: quiet, State: p.host.dir,
		Cluster: (*cluster.Node)(nil), Limits: p, Observer: p, GateOpen: func() bool { return false },
		Logins: logins.New(logins.Config{Policies: func() map[string]logins.Policy { return nil }})})
	p.authorizer = authz.NewAuthorizer(authz.AuthorizerConfig{Table: p.table, Clock: p.host, Log: quiet,
		Agent: policyAgent{terminator: p.terminator}})
	p.terminator.Policy = p.authorizer
	p.usePolicy()
}

type policyAgent struct {
	authz.NoAgent
	terminator *terminator.Terminator
}

func (a policyAgent) SetDeadline(c *session.Connection, end session.ConnectionEnd) {
	a.terminator.SetDeadline(c, end)
}

// ConnectionLimits and IdleRules implement terminator.Limits, and the following methods terminator.Observer.
func (p *process) ConnectionLimits(service string) (time.Duration, bool) {
	return p.host.site.settings.Load().limits[slices.Index(serviceNames[:], service)], false
}

func (*process) IdleRules(string) (time.Duration, bool)                                    { return 0, false }
func (*process) Cutting(*session.Connection, error)                                        {}
func (*process) ConnectionClosed(*session.Connection, session.Reason, error, *session.End) {}
func (*process) SessionEnded(terminator.Outcome)                                           {}
func (*process) StatementsCut(*session.Connection, session.Statements)                     {}
func (*process) KilledLocally(api.KillRequest, api.KillResult, api.Caller, time.Time)      {}

func (p *process) usePolicy() {
	policy := authz.Policy{Rules: map[string]authz.Rule{}, Engines: []opa.Config{{Service: serviceNames[onCall],
		URL: "http://engine.test/v1/data/allow", Timeout: simulated.timeout, Cache: simulated.every,
		Revalidate: opa.Revalidate{Every: simulated.every, Grace: simulated.grace}}}}
	for i, r := range p.host.site.settings.Load().rules {
		policy.Rules[serviceNames[i]] = authz.Rule{Allow: r.String()}
	}

	use, err := p.authorizer.Prepare(policy)
	kit.Check(p.host.site.t, err)
	use()
}

func (p *process) joinCluster() {
	h := p.host
	var names []string
	var others []mesh.Peer
	for _, other := range h.site.hosts {
		if other != h {
			names = append(names, other.name)
			others = append(others, mesh.Peer{Name: other.name, Addr: other.addr.String()})
		}
	}

	var err error
	p.carrier, err = h.site.net.Node(h.name, h.addr.String())
	kit.Check(h.site.t, err)

	p.members, err = gossip.New(gossip.Config{Name: h.name, Advertise: h.addr, Carrier: p.carrier, Handler: p, Log: quiet,
		Remembered: others, Remember: func([]mesh.Peer) {}, Changed: func() { p.engine.MembersChanged() },
		Meta: func() []byte { return nil }, Removed: func(string) bool { return false }})
	kit.Check(h.site.t, err)

	p.engine, err = replication.New(replication.Config{Clock: h, Timebase: p.timebase, Table: p.table, Log: quiet,
		Network: p.members, Membership: p, Peers: names, Host: fakenode.Host{}})
	kit.Check(h.site.t, err)
}

// Receive, Gossiped and Serve implement gossip.Handler.
func (p *process) Receive(from string, data []byte)               { p.engine.Receive(from, data) }
func (p *process) Gossiped(data []byte) bool                      { return p.engine.Gossiped(data) }
func (p *process) Serve(from string, data []byte) ([]byte, error) { return p.engine.Serve(from, data) }

// Members implements replication.Membership.
func (p *process) Members() (list []replication.Member) {
	for _, m := range p.members.Members() {
		list = append(list, replication.Member{Name: m.Name, State: replication.MemberState(m.State)})
	}
	return list
}

// hasTokens and revalidate stand for the token store, with a provider that confirms everybody.
func (p *process) hasTokens(id session.ID) bool {
	s, _, _ := p.table.Get(id.String())
	return s.Origin.Node == p.host.name
}

func (p *process) revalidate(ctx context.Context) error {
	for {
		for _, e := range p.table.Select(session.Selector{All: true}, false) {
			if p.hasTokens(e.Session.ID) {
				_ = p.table.Validate(e.Session.ID, e.Session.Identity) // it may just have ended
			}
		}

		select {
		case <-ctx.Done():
			return nil
		case <-time.After(simulated.every):
		}
	}
}
