// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/health/drill"
	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/identity"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/agent/kill/logins"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/agent/kill/revocation"
	"github.com/curfew-proxy/curfew/agent/kill/scim"
	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/agent/kill/signals"
	"github.com/curfew-proxy/curfew/agent/kill/terminator"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
	"github.com/curfew-proxy/curfew/proxy"
)

// setUpTerminator makes the parts that end connections, statements and processes.
func (p *proxyProcess) setUpTerminator() {
	p.processPolicies.Store(new(processPolicies(p.initial.Config)))
	p.ledger = logins.NewLedger(logins.LedgerConfig{
		Dir: filepath.Join(p.initial.State, "logins"), BootID: p.bootID, Clock: p.clock, Log: p.log, Connectors: p.hub,
		IsAbandoned: func(service string) bool {
			s := p.config.Load().ServiceOf(service)
			return s != nil && s.Processes == ""
		},
	})
	p.logins = logins.New(logins.Config{
		Table: p.table, Clock: p.clock, Log: p.log, Keeper: reaper.NewClient(p.initial.Run), Ledger: p.ledger,
		Policies:      func() map[string]logins.Policy { return *p.processPolicies.Load() },
		UntrackedFile: filepath.Join(p.initial.State, "untracked-logins.json"),
		Informed:      func() bool { return p.cluster.Ready() == nil },
		Ended:         p.audit.ProcessesEnded,
	})

	list := statements.New(statements.Config{Clock: p.clock, Log: p.log, BootID: p.bootID,
		Dir: filepath.Join(p.initial.State, "statements"), SlotDir: rundir.SlotDir(p.initial.Run),
		Session: p.table.Latest, Changed: p.audit.StatementChanged, Alone: p.statements.isAlone, Stop: p.statements.stop})

	c := terminator.Config{
		Table: p.table, Clock: p.clock, Log: p.log, State: p.initial.State, StateEvents: p.stateEvents, Kernel: p.kernel,
		Statements: list, GateOpen: p.participant.GateOpen, Cluster: p.cluster, Limits: p.config, Logins: p.logins,
	}
	if p.kernel != nil {
		c.Destroy = func(ctx context.Context, number uint64, sockets []session.Socket) ([]bpf.Outcome, error) {
			report, err := p.enforcer.Kill(ctx, number, sockets)
			return report.Outcomes, err
		}
	}
	p.terminator = terminator.New(c)
}

// statementHooks gives the list of statements two parts that are made after it.
type statementHooks struct {
	handover *handover.Switch
	proxy    atomic.Pointer[proxy.Proxy]
}

func (h *statementHooks) isAlone() bool { return len(h.handover.OldProcesses()) == 0 }

func (h *statementHooks) stop(ctx context.Context, e statements.Entry) (cancelled int, err error) {
	relay := h.proxy.Load()
	if relay == nil { // an order from the cluster can come before the listeners are open
		return 0, fmt.Errorf("%w: the agent is starting", statements.ErrNotTried)
	}
	return relay.StopStatement(ctx, e)
}

// endObserver implements terminator.Observer.
type endObserver struct {
	drill.Observer
	p *proxyProcess
}

func (o endObserver) Cutting(c *session.Connection, why error) {
	o.p.tunnelEnds.Note(c.Tunnel, c.Service, why)
	if c.Tunnel == 0 {
		o.p.notices.NoteCut(o.p.fanout, c, why)
	}
}

func (o endObserver) StatementsCut(c *session.Connection, s session.Statements) {
	o.p.audit.StatementsCut(c, s)
}

func (o endObserver) KilledLocally(req api.KillRequest, res api.KillResult, by api.Caller, at time.Time) {
	o.p.revoker.KilledLocally(req, by.Name, at)
	o.p.audit.KilledLocally(req, res, by, at)
}

// setUpOrders makes the part that carries out kills and all other orders.
func (p *proxyProcess) setUpOrders() {
	c := kill.Config{Settings: p.config, Table: p.table, Clock: p.clock, Fanout: p.fanout, Members: p.cluster,
		Terminator: p.terminator, Logins: p.logins, Recorder: p.audit}
	if p.cluster != nil {
		c.Raise = p.cluster.Enforce
	}
	p.orders = kill.New(c)
}

// orderAgent implements kill.Agent.
type orderAgent struct{ p *proxyProcess }

func (a orderAgent) Catalog() kill.Catalog { return a.p.fleet.Get() }
func (a orderAgent) InHurry() bool         { return a.p.drained.Load() || a.p.handover.HoldsRequests() }

func (a orderAgent) ReviewGrants(holder session.Identity) {
	a.p.authorizer.ReviewGrants(context.Background(), holder)
}

func (a orderAgent) HasConnector(name string) bool {
	_, known := a.p.hub.Labels(name)
	return known
}

// concludeRemoval judges and records the removal of a node, a connector or a token, or a reset.
func (p *proxyProcess) concludeRemoval(o kill.Request) api.KillResult {
	o.Kind = kill.Removal
	if len(api.UnsettledNodes(o.Removed.Nodes)) > 0 {
		o.Params.Timeout = 0 // they have had that time
	}
	return p.orders.Do(context.Background(), o).KillResult
}

// setUpRevocation makes the parts that end sessions by order.
func (p *proxyProcess) setUpRevocation() error {
	c := revocation.Config{
		Table: p.table, Clock: p.clock, Log: p.log, Orders: p.orders,
		AskProviders: p.askProviders, HasTokens: p.hasTokens, Review: p.authorizer.Review,
		Issuers:   func() map[string]time.Duration { return providerIssuers(p.config.Load()) },
		Providers: func() revocation.Providers { return p.fleet.Get() }, ProvidersChanged: p.fleet.ProvidersChanged(),
	}
	if p.cluster != nil {
		c.Cluster = p.cluster
	}
	p.revoker = revocation.New(c)
	p.setUpSCIM()
	p.signals = signals.NewReloadable()
	return useNow(p.prepareSignals(p.initial))
}

// loadOrders reads the provisioned users and the tokens, and ends the sessions that were ordered to end while the agent
// was down.
func (p *proxyProcess) loadOrders() error {
	if err := p.scim.Load(); err != nil {
		return err
	}
	if err := p.terminator.ApplyEarlierLocalKills(); err != nil {
		return err
	}
	return p.loadTokens()
}

func (p *proxyProcess) loadTokens() error {
	orphaned, err := p.tokens.Load()
	close(p.tokensLoaded)
	if err == nil {
		p.revoker.EndOrphaned(orphaned, identity.ProviderRemovedEnd())
	}
	return err
}

// hasTokens and askProviders are for revocation.Config. After an upgrade the process serves before it has all tokens.
func (p *proxyProcess) hasTokens(id session.ID) bool {
	<-p.tokensLoaded
	return p.tokens.CanRevalidate(id)
}

func (p *proxyProcess) askProviders(ctx context.Context, which func(session.ID) bool) int {
	<-p.tokensLoaded
	return p.tokens.Revalidate(ctx, which)
}

// setUpSCIM makes the part that has the provisioned users and groups.
func (p *proxyProcess) setUpSCIM() {
	p.scim = scim.New(scim.Config{
		Directory: directory.Config{Disk: p.store, Fanout: p.fanout, Ready: p.cluster.Ready,
			Now: p.clock.Wall, Log: p.log,
			Clients: func() (names []string) {
				for _, s := range p.config.Load().SCIM {
					names = append(names, s.Name)
				}
				return names
			}},
		Table: p.table, Clock: p.clock,
		GroupUses: func() scim.GroupUses { return p.fleet.Get() },
	})
}
