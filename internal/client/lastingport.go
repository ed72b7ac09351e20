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
	told := newNotices(t.agent.Store, t.tell, t.tell)
	port := newLocalPort(portConfig{
		agent:       t.agent,
		delivery:    &delivery{stopping: ctx},
		signedIn:    t.agent.SignedIn,
		allowOthers: t.AllowOtherUsers,
		report: func(_ *Agent, err error) {
			if ctx.Err() == nil { // otherwise the result is a loss
				told.report(t.service, err)
			}
		},
		tell:  t.tell,
		inUse: new(servicesInUse),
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

// followService keeps the description of the service up to date until ctx is done, because a reload can change it.
// Without an answer, the last one stays.
func (p *localPort) followService(ctx context.Context) {
	for seen := p.agent.Store.observe(); seen.wait(ctx, servicesPoll); {
		seen = p.agent.Store.observe()
		signedIn, err := p.signedIn()
		if err != nil {
			continue
		}

		if now, err := signedIn.Service(ctx, p.service.Load().Name); err == nil {
			p.service.Store(&now)
		}
		signedIn.http.CloseIdleConnections()
	}
}
