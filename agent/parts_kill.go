// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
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
)

func (p *proxyProcess) setUpTerminator() {
	c := terminator.Config{
		Table: p.table, Clock: p.clock, Log: p.log, State: p.initial.State, StateEvents: p.stateEvents, Kernel: p.kernel,
		Admit:  func(service string) error { return p.cluster.Admit(service) },
		Limits: func(service string) (time.Duration, bool) { return p.config.Load().connectionLimits(service) },
		Idle:   func(service string) (time.Duration, bool) { return p.config.Load().idleRules(service) },
		Stale:  func(c *session.Connection) bool { return p.authorizer.Stale(c) },
		Watch:  func(c *session.Connection) error { return p.authorizer.Watch(c) },
		Closed: p.observer().ConnectionClosed, Ended: p.observer().SessionEnded, StatementsCut: p.audit.StatementsCut,
		KilledLocally: p.killedLocally, Statements: p.newStatementList(), Claim: p.logins.Claim,
		GateOpen: p.participant.GateOpen, Cutting: p.noteCut,
		GrantsBehind: func(c *session.Connection) []string { return p.authorizer.GrantsBehind(c) },
		HasPeers:     func() bool { return len(p.fanout.Members.Reachable()) > 0 },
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

// setUpOrders makes the part that carries out kills and all other orders.
func (p *proxyProcess) setUpOrders() {
	view := &control.TableView{Table: p.table, Clock: p.clock}
	c := kill.Config{
		Table: p.table, Clock: p.clock, Terminator: p.terminator, Describe: view.Connection,
		Recorder: p.audit, RecordRemoval: p.audit.Removed, Count: p.metrics.Order,
		RecordRevocation: p.audit.Revoked, ReviewGrants: p.reviewGrants,

		Fanout: p.fanout, Members: p.cluster, AllNodes: p.cluster.AllNodes, Announce: p.cluster.Announce,
		OfStopped:       p.cluster.ByID().Leftovers,
		RemovedMayServe: p.cluster.RemovedMayServe,
		InHurry:         func() bool { return p.drained.Load() || p.handover.HoldsRequests() },
		SecondCluster:   p.cluster.SecondCluster,
		OfRemoved:       func() map[string][]byte { return p.cluster.LeftoversOfRemoved("") },
		Catalog:         func() kill.Catalog { return p.fleet.Get() },
		Logins:          p.logins,
		ProtocolOf: func(key string) string {
			if s := p.config.Load().ServiceOf(key); s != nil {
				return userService(s).Protocol
			}
			return ""
		},
		HasConnector: func(name string) bool {
			_, known := p.hub.Labels(name)
			return known
		},

		Reauthenticate: func() []string { return p.config.Load().Sessions.ReauthenticateAfter() },
		Retention: func() time.Duration { // a reload may have changed the timeout
			return 2 * max(p.initial.Sessions.AbsoluteTimeout, p.config.Load().Sessions.AbsoluteTimeout)
		},
	}
	if p.cluster != nil {
		c.Raise = p.cluster.Enforce
	}
	p.orders = kill.New(c)
}

// concludeRemoval judges and records the removal of a node, a connector or a token, or a reset.
func (p *sessionParts) concludeRemoval(o kill.Request) api.KillResult {
	o.Kind = kill.Removal
	if len(api.UnsettledNodes(o.Removed.Nodes)) > 0 {
		o.Params.Timeout = 0 // they have had that time
	}
	return p.orders.Do(context.Background(), o).KillResult
}

// judgedCluster implements control.Remover.
type judgedCluster struct {
	comparedCluster
	conclude func(kill.Request) api.KillResult
}

var _ control.Remover = judgedCluster{}

func (c judgedCluster) Remove(ctx context.Context, req api.ClusterChange, by api.Caller) (api.KillResult, error) {
	res, err := c.Node.Remove(ctx, req)
	if err != nil {
		return api.KillResult{}, err
	}

	return c.conclude(kill.Request{
		By: by, End: session.End{Message: cluster.DescribeRemoval(req)}, Removed: res,
		Params:         api.KillRequest{Timeout: req.Timeout},
		Leftovers:      c.LeftoversOfRemoved(req.Remove),
		Connector:      strings.ToLower(req.Remove), // a repeated removal of a connector comes this way, too
		GoneConnectors: req.Reset,
	}), nil
}

// setUpRevocation makes the parts that end sessions by order.
func (p *proxyProcess) setUpRevocation() error {
	c := revocation.Config{
		Table: p.table, Clock: p.clock, Log: p.log, Orders: p.orders,
		AskProviders: p.askProviders, HasTokens: p.hasTokens, Review: p.authorizer.Review,
		Issuers:   func() map[string]time.Duration { return p.config.Load().issuers() },
		Providers: func() revocation.Providers { return p.fleet.Get() }, ProvidersChanged: p.fleet.forRevoker,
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

func (p *signInParts) loadTokens() error {
	orphaned, err := p.tokens.Load()
	close(p.tokensLoaded)
	if err == nil {
		p.revoker.EndOrphaned(orphaned, identity.ProviderRemovedEnd())
	}
	return err
}

// hasTokens and askProviders are for revocation.Config. After an upgrade the process serves before it has all tokens.
func (p *signInParts) hasTokens(id session.ID) bool {
	<-p.tokensLoaded
	return p.tokens.CanRevalidate(id)
}

func (p *signInParts) askProviders(ctx context.Context, which func(session.ID) bool) int {
	<-p.tokensLoaded
	return p.tokens.Revalidate(ctx, which)
}

// signals translates the senders of events, SCIM requests and webhooks for package signals.
func (r *runtimeConfig) signals() (c signals.Config) {
	for _, s := range r.Signals {
		c.Transmitters = append(c.Transmitters, r.transmitter(s))
	}
	for _, s := range r.SCIM {
		c.Provisioners = append(c.Provisioners, signals.Provisioner{Name: s.Name, Tokens: r.words(s.TokenFile),
			Issuer: s.Issuer, UserName: s.UserName, ExternalID: s.ExternalID})
	}
	for _, w := range r.Webhooks {
		c.Webhooks = append(c.Webhooks, signals.Webhook{Name: w.Name, Tokens: r.words(w.TokenFile), Issuer: w.Issuer})
	}
	return c
}

func (r *runtimeConfig) transmitter(s config.Signal) signals.Transmitter {
	t := signals.Transmitter{Name: s.Name, Issuer: s.Issuer, Audience: s.Audience, Issuers: s.Issuers,
		MaxAge: s.MaxAge, JWKSURI: s.JWKSURI, Algorithms: s.Algorithms, CA: r.FileContents[s.CAFile],
		CredentialChange: s.CredentialChange, DeviceCompliance: s.DeviceCompliance,
		Opaque: s.Opaque, SessionIDs: s.SessionIDs, Tokens: r.words(s.TokenFile), PollURL: s.Poll}
	t.Access.Token = r.firstWord(s.AccessTokenFile)
	if c := s.Client; c != nil {
		t.Access = signals.Access{TokenEndpoint: c.TokenEndpoint, ClientID: c.ID, Scope: c.Scope,
			ClientSecret: string(bytes.TrimSpace(r.FileContents[c.SecretFile]))}
	}
	return t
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
		PolicyGroups: func() ([]string, bool) { return p.fleet.Get().Groups() },
	})
}

// newLoginTracker makes the part that ends what people have started through SSH.
func (p *proxyProcess) newLoginTracker() *logins.Tracker {
	return logins.New(logins.Config{
		Table: p.table, Clock: p.clock, Log: p.log, Keeper: reaper.NewClient(p.initial.Run),
		Policies: func() map[string]logins.Policy { return p.config.Load().processPolicies },
		Informed: func() bool { return p.cluster.Ready() == nil },
		Ended:    p.audit.ProcessesEnded,
	})
}

// processPolicies translates the setting "processes" for package logins.
func processPolicies(c *config.Config) map[string]logins.Policy {
	policies := map[string]logins.Policy{}
	for _, s := range c.Services {
		if s.Processes != "" {
			policies[s.Key()] = logins.Policy{WithSession: s.Processes == config.EndWithSession, SpareShared: s.SpareShared,
				Optional: s.ProcessesByDefault}
		}
	}
	return policies
}

// recordKeep is control.Config.Keep.
func (p *sessionParts) recordKeep(ctx context.Context, req api.KeepRequest, by api.Caller) error {
	owner, service := p.logins.Owner(ctx, req.Login)
	return p.audit.Kept(owner, service, req, by)
}

// newStatementList makes the list of statements that may still run.
func (p *proxyProcess) newStatementList() *statements.List {
	bootID, _ := hostclock.BootID() // the session table has read it, too
	return statements.New(statements.Config{Clock: p.clock, Log: p.log, BootID: bootID,
		Dir: filepath.Join(p.initial.State, "statements"), SlotDir: rundir.SlotDir(p.initial.Run),
		Session: p.table.Latest, Changed: p.audit.StatementChanged,
		Alone: func() bool { return len(p.handover.OldProcesses()) == 0 },
		Stop: func(ctx context.Context, e statements.Entry) (int, error) {
			if p.proxy == nil { // an order from the cluster can come before the listeners are open
				return 0, fmt.Errorf("%w: the agent is starting", statements.ErrNotTried)
			}
			return p.proxy.StopStatement(ctx, e)
		}})
}

// countStatements is metrics.Sources.Statements.
func (p *sessionParts) countStatements() int {
	count, _ := p.terminator.Statements.Summary()
	return count
}
