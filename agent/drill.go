// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"errors"
	"net"
	"net/netip"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/check/drill"
	"github.com/curfew-proxy/curfew/agent/session"
)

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
