// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
)

// OpenLastingTunnel returns a tunnel whose Serve outlives the session: as at the ports of RunUp, each connection uses
// the user's present sign-in. For a service that RunUp has seen, it needs neither a session nor an answer of the agent,
// and only logs why connections would fail now.
func OpenLastingTunnel(ctx context.Context, agent *Agent, service string, log io.Writer) (*Tunnel, error) {
	t, err := OpenTunnel(ctx, agent, service, log)
	if err != nil {
		var known []api.Service
		_ = agent.Store.readJSON(servicesFile, &known) // without the file, none is known
		i := slices.IndexFunc(known, func(s api.Service) bool { return strings.EqualFold(s.Name, service) })
		if i < 0 || ctx.Err() != nil {
			return nil, err
		}

		t = newTunnel(agent, known[i], log)
		t.tell(describe(err))
	}

	t.lasting = true
	return t, nil
}

// serveLasting is Serve for a tunnel from OpenLastingTunnel.
func (t *Tunnel) serveLasting(ctx context.Context, listeners []net.Listener) error {
	port := newLocalPort(portConfig{
		agent:       t.agent,
		owner:       lastingOwner{ctx, t.agent, t.service, newNotices(t.agent.Store, t.user)},
		delivery:    &delivery{stopping: ctx},
		allowOthers: t.AllowOtherUsers,
		input:       t.input,
		inUse:       new(servicesInUse),
	}, t.settings, ctx.Done(), listeners)
	defer context.AfterFunc(ctx, port.drain)()

	var following sync.WaitGroup
	defer following.Wait()
	lingering, cancel := linger(ctx)
	defer cancel()
	following.Go(func() { port.followService(lingering) })

	if err := port.serve(lingering); err != nil {
		return err
	}
	return port.delivery.undelivered(t.service)
}

// lastingOwner is the portOwner of a port that outlives the session.
type lastingOwner struct {
	stopping context.Context
	agent    *Agent
	service  string
	notices  *notices
}

func (o lastingOwner) signedIn() (*Agent, error) { return o.agent.SignedIn() }

func (o lastingOwner) report(_ *Agent, err error) {
	if o.stopping.Err() == nil { // otherwise the port's result is a loss
		o.notices.report(o.service, err)
	}
}

// followService keeps the description of the service up to date until ctx is done, because a reload can change it.
// Without an answer, the last one stays.
func (p *localPort) followService(ctx context.Context) {
	for seen := p.agent.Store.observe(); seen.wait(ctx, servicesPoll); {
		seen = p.agent.Store.observe()
		signedIn, err := p.owner.signedIn()
		if err != nil {
			continue
		}

		if now, err := signedIn.Service(ctx, p.service.Load().Name); err == nil {
			p.service.Store(&now)
		}
		signedIn.http.CloseIdleConnections()
	}
}
