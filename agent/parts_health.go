// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/health"
	"github.com/curfew-proxy/curfew/agent/health/doctor"
	"github.com/curfew-proxy/curfew/agent/health/drill"
)

// setUpHealth makes the parts that judge and test this node.
func (p *proxyProcess) setUpHealth() error {
	p.health = health.New(health.Config{Settings: p.config, InKernel: p.kernel != nil, Log: p.log,
		Cluster: p.cluster, Fleet: p.fleet, Table: p.table, Statements: p.terminator.Statements,
		Authorizer: p.authorizer, SignIn: p.signIn, Audit: p.audit, Trail: p.trail, Handover: p.handover,
		Participant: p.participant, Agent: nodeState{p}})
	p.doctor = doctor.New(doctor.Config{Settings: p.config, Hub: p.hub, Fleet: p.fleet, SSH: p.sshAccounts})
	return nil
}

// nodeState implements health.Agent and server.Agent.
type nodeState struct{ *proxyProcess }

func (p nodeState) Services() []api.ServiceInfo { return p.fleet.Services() }
func (p nodeState) ReceiverError() error        { return p.forward.Health() } // an upgrade replaces p.forward

func (p nodeState) OtherProblems() []api.Problem {
	return slices.Concat(p.certs.Problems(), p.logins.Problems(), p.revalidation.ClientProblems(),
		p.hub.Problems(), p.cluster.AddressProblems(), p.unusedKeyProblems(), p.loopholeProblems())
}

// Status returns the status of the agent, without its numbers of sessions and connections.
func (p nodeState) Status() api.Status {
	c := p.config.Load()
	s := api.Status{Node: c.Name, Version: p.version, Started: p.started, Enforcement: c.Enforcement, Gateway: c.Gateway(),
		Fingerprint: api.FingerprintOf(p.certs.Gateway.Chain()...), Listen: p.listenAddrs(),
		Layers: health.Enforcement(p.kernel != nil, p.participant.GateOpen()).Layers, Kills: p.audit.Kills()}
	if anchor := api.FingerprintOf(p.certs.Shown().Anchor); anchor != s.Fingerprint {
		s.AuthorityFingerprint = &anchor
	}
	s.Problems, s.Ready = p.health.Problems()
	s.Drain, s.OldProcesses = p.fleet.Drain.Current(), p.handover.OldProcesses()
	s.Limitations = slices.Concat(p.revalidation.Limitations(), p.fleet.Get().DividedNames(),
		p.fleet.Succession.Warnings(), p.fleet.Get().UnknownGrants())
	s.MemberProblems = p.fleet.Get().MemberProblems()
	s.Drill = p.fleet.Get().LastDrill()
	s.NeedsRestart = p.unusedKeys().names
	return s
}

// publishHealth tells the other members of each change in the health of this node, until ctx is done.
func (p *proxyProcess) publishHealth(ctx context.Context) error {
	if p.cluster == nil {
		return nil
	}
	return p.health.Publish(ctx, p.fleet.PublishHealth)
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

// setUpParticipant makes the part that opens the streams of drills.
func (p *proxyProcess) setUpParticipant() {
	c := drill.ParticipantConfig{
		Table: p.table, Clock: p.clock,
		Ready: func() error {
			if !p.serving.Load() { // another node can ask before the listeners are open
				return errors.New("the agent is starting")
			}
			return p.cluster.Ready()
		},
	}
	if p.timebase != nil {
		c.Timebase = p.timebase
	}
	if p.kernel != nil {
		c.TestGate = func() error { return p.kernel.QuickTest(p.testNumber) }
	}
	p.participant = drill.NewParticipant(c)
}

// observer returns the recorder for sessions and connections. It leaves out those of drills.
func (p *proxyProcess) observer() drill.Observer {
	return drill.Observer{Recorder: p.audit, Participant: p.participant}
}

// loopholeProblems reports the unsafe rules and misread values that the agent started with. A reload that succeeds has none.
func (p *proxyProcess) loopholeProblems() (list []api.Problem) {
	for _, text := range p.config.Load().Loopholes {
		list = append(list, api.Problem{About: api.AboutConfiguration, Text: text,
			Hint: "`curfew config check` shows how to fix it; edit the file, then run: curfew reload"})
	}
	return list
}
