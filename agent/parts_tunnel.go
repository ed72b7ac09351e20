// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control/server"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/gateway/hub"
	"github.com/curfew-proxy/curfew/agent/gateway/tunnelends"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/proxy"
)

func (p *proxyProcess) loadConnectors() error {
	p.hub.Load()
	return nil
}

// connectors returns the hub for the proxy and the control API, or a nil interface if this node is in no cluster.
func (p *proxyProcess) connectors() interface {
	proxy.Connectors
	server.Connectors
} {
	if p.cluster == nil {
		return nil
	}
	return p.hub
}

// hubAgent implements hub.Agent. The hub needs the proxy only from Load on.
type hubAgent struct{ *proxyProcess }

func (p hubAgent) Record(by api.Caller, change string)    { p.audit.ClusterChanged(by, change) }
func (p hubAgent) Conclude(o kill.Request) api.KillResult { return p.concludeRemoval(o) }

// PublishConnectors tells the proxy first, so that it serves all that the catalog lists.
func (p hubAgent) PublishConnectors(roster []catalog.Connector, lost bool) {
	names := make([]string, len(roster))
	for i, c := range roster {
		names[i] = c.Name
	}
	p.proxy.SetConnectors(names)
	p.fleet.PublishConnectors(roster)
	if lost {
		p.authorizer.ReviewConnectors(p.tasks.ctx)
	}
}

// Borrow checks only the key, because the newest process has admitted the connector.
func (p hubAgent) Borrow(ctx context.Context, name, instance string) (hub.Spare, error) {
	tcp, instance, err := p.handover.Borrow(ctx, name, instance)
	if err != nil {
		return hub.Spare{}, err
	}
	conn, leaf, err := p.proxy.ResumeConnector(ctx, tcp)
	if err == nil && (leaf == nil || hub.InstanceOf(leaf) != instance) {
		err = errors.New("it presented a different key")
	}
	if err != nil {
		tcp.Close()
	}
	return hub.Spare{Conn: conn, Instance: instance}, err
}

// serviceAt returns proxy.Service.At for a service and its translation.
func (p *proxyProcess) serviceAt(rule config.Service, translated proxy.Service) func(string) (proxy.Service, bool) {
	return func(connector string) (proxy.Service, bool) {
		labels, known := p.hub.Labels(connector)
		if !known || !dialout.Labels(labels).Include(rule.Connectors) {
			return proxy.Service{}, false
		}
		at, s := rule.At(connector), translated
		s.Name, s.Application.Host = at.Name, at.Host
		if k := s.Application.Kubernetes; k != nil {
			s.Application.Kubernetes = new(*k)
			s.Application.Kubernetes.Service = at.Name
		}
		if s.Upstream.TLS != nil {
			s.Upstream.TLS = s.Upstream.TLS.Clone()
			s.Upstream.TLS.ServerName = at.UpstreamTLS.ServerName
		}
		return p.withApplication(s), !p.fleet.Get().Shadows(at.Name, at.Host)
	}
}

// tunnelObserver also notes why tunnels are refused.
type tunnelObserver struct {
	handover.Observer
	ends *tunnelends.Log
}

// Refused implements proxy.Observer. Strangers get no place in the log.
func (o tunnelObserver) Refused(r proxy.Refused) {
	if r.Session != nil || errors.Is(r.Err, session.ErrSuspended) {
		o.ends.Note(r.Tunnel, r.Service, r.Err)
	}
	o.Observer.Refused(r)
}

// newLostTunnels makes the part that ends the connections which clients have lost.
func (p *proxyProcess) newLostTunnels() *tunnelends.Cutter {
	return tunnelends.NewCutter(tunnelends.CutterConfig{
		Connections: func(id session.ID) []*session.Connection {
			latest, _ := p.table.Latest(id)
			_, conns, _ := p.table.Get(latest.ID.String()) // an unknown session has none
			return conns
		},
		Cut: func(ctx context.Context, c *session.Connection, why error) {
			_, _ = p.terminator.CutAndProve(ctx, c, why) // it logs a connection that has not ended
		},
		Fanout: p.fanout,
	})
}
