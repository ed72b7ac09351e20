// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/config/settings"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/health/doctor"
	"github.com/curfew-proxy/curfew/agent/health/drill"
	"github.com/curfew-proxy/curfew/agent/host/sandbox"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy"
)

// setUpHealth makes the part that judges this node. The proxy does not exist yet.
func (p *proxyProcess) setUpHealth() error {
	p.health = health.New(health.Config{
		Settings: func() *settings.Proxy { return &p.config.Load().Proxy }, InKernel: p.kernel != nil, Log: p.log,
		MaxSessions: p.initial.Sessions.Max,
		Cluster:     p.cluster, Table: p.table, Statements: p.terminator.Statements,
		Drain: p.draining.current, Moved: p.handover.Moved, Providers: p.providers, GateOpen: p.participant.GateOpen,

		Listeners: func() error { return p.proxy.Health() }, Trail: p.trail.Health,
		Receivers:     func() error { return p.forward.Health() }, // an upgrade replaces it
		EngineFailure: p.authorizer.EngineFailure, UpstreamError: p.audit.UpstreamErrorByKey,

		CatalogProblems: p.fleet.problems,
		OtherProblems: func() []api.Problem {
			return slices.Concat(p.certs.problems(), p.logins.Problems(), p.revalidation.clientProblems(),
				p.hub.Problems(), p.cluster.AddressProblems(), p.unusedKeyProblems(), p.loopholeProblems())
		},
	})
	return nil
}

// status returns the status of the agent, without its numbers of sessions and connections.
func (p *proxyProcess) status() api.Status {
	c := p.config.Load()
	s := api.Status{Node: c.Name, Version: p.version, Started: p.started, Enforcement: c.Enforcement, Gateway: c.gateway(),
		Fingerprint: api.FingerprintOf(p.certs.gateway.Chain()...), Listen: p.listenAddrs(),
		Layers: health.Enforcement(p.kernel != nil, p.participant.GateOpen()).Layers, Kills: p.audit.Kills()}
	if anchor := api.FingerprintOf(p.certs.shown().Anchor); anchor != s.Fingerprint {
		s.AuthorityFingerprint = &anchor
	}
	s.Problems, s.Ready = p.health.Problems()
	s.Drain, s.OldProcesses = p.draining.current(), p.handover.OldProcesses()
	s.Limitations = slices.Concat(p.revalidation.limitations(), p.fleet.Get().DividedNames(),
		p.fleet.succession.Warnings(), p.fleet.Get().UnknownGrants())
	s.MemberProblems = p.fleet.Get().MemberProblems()
	s.Drill = p.lastDrill()
	s.NeedsRestart = p.unusedKeys().names
	return s
}

// publishHealth tells the other members of each change in the health of this node, until ctx is done.
func (p *proxyProcess) publishHealth(ctx context.Context) error {
	if p.cluster == nil {
		return nil
	}
	return p.health.Publish(ctx, p.fleet.publishHealth)
}

// listenAddrs returns the addresses that this agent listens on.
func (p *proxyProcess) listenAddrs() []netip.AddrPort {
	list := slices.Collect(maps.Values(p.proxy.Addrs()))
	for _, a := range []netip.AddrPort{p.initial.Metrics, p.initial.Cluster.Listen} {
		if a.IsValid() {
			list = append(list, a)
		}
	}
	slices.SortFunc(list, netip.AddrPort.Compare)
	return list
}

// gateCounters returns the counters of the gate, as the privileged process has reported them last.
func (p *proxyProcess) gateCounters() map[string]uint64 {
	stats := p.enforcer.Stats()
	if p.kernel == nil || stats == nil {
		return nil
	}
	g := stats.Gate
	return map[string]uint64{
		"no_socket": g.NoSocket, "untagged": g.Untagged, "reset": g.Resets, "goodbye": g.Goodbyes, "no_session": g.NoSession,
		"session_over": g.SessionOver, "connection_over": g.ConnectionOver, "unparsed": g.Unparsed,
	}
}

// enforcerCounters returns the counters of the privileged process.
func (p *proxyProcess) enforcerCounters() (sweeps, swept, missed uint64) {
	if s := p.enforcer.Stats(); s != nil {
		return s.Sweeps, s.Swept, s.Missed
	}
	return 0, 0, 0
}

// Finding is the result of a test of this host.
type Finding struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail,omitempty"`
	Hint   string `json:"hint,omitempty"`
	// Untested is as in api.Check. Without OK, it means that this process may not run the test.
	Untested bool `json:"untested,omitempty"`
}

// Slow reports whether the test has run out of time, so that the host may have the feature all the same.
func (f Finding) Slow() bool { return bpf.ProbeItem{Hint: f.Hint}.Slow() }

// Examine tests the layers of enforcement and the sandbox on this host. canStart reports whether an agent would start. Do not call it in
// an agent, because it moves the process between cgroups.
func Examine() (findings []Finding, canStart bool) {
	for _, item := range bpf.Probe() {
		findings = append(findings, Finding{Name: item.Name, OK: item.OK, Detail: item.Detail, Hint: item.Hint,
			Untested: item.Denied})
		canStart = canStart || item.Name == "gate" && item.OK
	}
	confined := Finding{Name: "sandbox", OK: true}
	var err error
	if confined.Detail, err = sandbox.Examine(); err != nil {
		confined.OK, confined.Detail = false, err.Error()
		confined.Hint = "boot with landlock in the list of the kernel's parameter lsm="
	}
	return append(findings, confined), canStart
}

// newDoctor makes the part that tries files and servers for "curfew doctor".
func (p *proxyProcess) newDoctor() *doctor.Doctor {
	return doctor.New(doctor.Config{
		Settings: func() *config.Config { return p.config.Load().Config }, Paths: sandboxPaths,
		Password: func(path string) string { return p.config.Load().Password(path) },
		Hub:      p.hub, Connectors: func() []catalog.Connector { return *p.fleet.connectors.Load() },
		DialUpstream: func(ctx context.Context, service string) (net.Conn, error) {
			return p.proxy.DialUpstream(ctx, service)
		},
		TryTLS: func(ctx context.Context, service string) (*proxy.TLSTrial, error) {
			return p.proxy.TryTLS(ctx, service)
		},
		TryAccount: func(ctx context.Context, service, account string, user *session.Session) (string, error) {
			return p.proxy.TryAccount(ctx, service, account, user)
		},
		TrySSH: func(ctx context.Context, s *config.Service, account string, user *session.Session) (string, error) {
			return p.sshAccounts.try(ctx, p.proxy, s, account, user)
		},
	})
}

// newTrials makes the part that tries sign-ins for "curfew doctor".
func (p *proxyProcess) newTrials() *doctor.Trials {
	return &doctor.Trials{
		Settings: func() *config.Config { return p.config.Load().Config }, Clock: p.clock,
		SignIn: p.signIn, Registry: p.registry, Authorizer: p.authorizer, SCIM: p.scim,
		RefreshHint: p.revalidation.hint, CatalogFor: p.fleet.CatalogFor,
		HasSender: func(issuer string) bool { return p.config.Load().hasSender(issuer) },
	}
}

// newParticipant makes the part that opens the streams of drills. The timebase is nil without a cluster.
func (p *proxyProcess) newParticipant(timebase session.Timebase) *drill.Participant {
	c := drill.ParticipantConfig{
		Table: p.table, Clock: p.clock, Timebase: timebase,
		Ready: func() error {
			if !p.serving.Load() { // another node can ask before the listeners are open
				return errors.New("the agent is starting")
			}
			return p.cluster.Ready()
		},
		Serve: func(client *net.TCPConn, s session.Session, upstream netip.AddrPort) error {
			return p.proxy.ServeDrill(client, s, upstream)
		},
	}
	if p.kernel != nil {
		c.TestGate = func() error { return p.kernel.QuickTest(p.testNumber) }
	}
	return drill.NewParticipant(c)
}

// observer returns the recorder for sessions and connections. It leaves out those of drills.
func (p *sessionParts) observer() drill.Observer {
	return drill.Observer{Recorder: p.audit, Participant: p.participant}
}

// newLeader makes the part that leads drills.
func (p *proxyProcess) newLeader() *drill.Leader {
	return drill.NewLeader(drill.Config{
		State: p.initial.State, Table: p.table, Clock: p.clock, Log: p.log,
		Participant: p.participant, Orders: p.orders, Fanout: p.fanout,
		Record: p.audit.Drilled, Newest: p.lastDrill, Publish: p.fleet.publishDrill,
	})
}

func (p *sessionParts) lastDrill() *api.LastDrill { return p.fleet.Get().LastDrill() }
