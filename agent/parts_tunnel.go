// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/control"
	"github.com/curfew-proxy/curfew/agent/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/gateway/catalog"
	"github.com/curfew-proxy/curfew/agent/gateway/hub"
	"github.com/curfew-proxy/curfew/agent/gateway/tunnelends"
	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/proxy"
)

// newHub returns the part that holds the connectors. Without a cluster it stays empty. Some functions use parts that are
// made later: it calls them from Load on.
func (p *proxyProcess) newHub() *hub.Hub {
	return hub.New(hub.Config{Dir: filepath.Join(p.initial.State, clusterDir), Identity: p.certs.node, Cluster: p.cluster,
		Catalog: p.fleet.Get, Now: p.clock.Wall, Log: p.log.With("part", "connectors"),
		ProbeEvery: func() time.Duration { return p.config.Load().KeepAlive },
		Publish:    p.publishConnectors, Record: p.audit.ClusterChanged, Conclude: p.concludeRemoval, Borrow: p.borrowSpare})
}

func (p *sessionParts) loadConnectors() error {
	p.hub.Load()
	return nil
}

// connectors returns the hub for the proxy and the control API, or a nil interface if this node is in no cluster.
func (p *sessionParts) connectors() interface {
	proxy.Connectors
	control.Connectors
} {
	if p.cluster == nil {
		return nil
	}
	return p.hub
}

// publishConnectors is hub.Config.Publish. The proxy comes first, so that it serves all that the catalog lists.
func (p *proxyProcess) publishConnectors(roster []catalog.Connector, lost bool) {
	names := make([]string, len(roster))
	for i, c := range roster {
		names[i] = c.Name
	}
	p.proxy.SetConnectors(names)
	p.fleet.connectors.Store(&roster)
	p.fleet.publish()
	if lost {
		p.authorizer.ReviewConnectors(p.tasks.ctx)
	}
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

// isConnector is cluster.Config.IsConnector.
func (p *sessionParts) isConnector(name string) bool {
	known, _ := p.fleet.Get().FindConnector(name, "")
	return known
}

// lendSpare is handover.Config.Lend.
func (p *sessionParts) lendSpare(ctx context.Context, name, instance string) (*net.TCPConn, string, error) {
	s, err := p.hub.Lend(ctx, name, instance)
	return tcpstate.Socket(s.Conn), s.Instance, err
}

// borrowSpare is hub.Config.Borrow. The newest process has admitted the connector, so its key is enough here.
func (p *listeningParts) borrowSpare(ctx context.Context, name, instance string) (hub.Spare, error) {
	tcp, instance, err := p.handover.Borrow(ctx, name, instance)
	if err != nil {
		return hub.Spare{}, err
	}
	conn, leaf, err := p.proxy.ResumeConnector(ctx, tcp)
	if err == nil && (leaf == nil || hub.InstanceOf(leaf) != instance) {
		err = errors.New("it has shown another key")
	}
	if err != nil {
		tcp.Close()
	}
	return hub.Spare{Conn: conn, Instance: instance}, err
}

// countConnectors is metrics.Sources.Connectors.
func (p *sessionParts) countConnectors() map[string]uint64 {
	counts := map[string]uint64{"connected": 0, "away": 0}
	for _, c := range *p.fleet.connectors.Load() {
		if c.AwaySince.IsZero() {
			counts["connected"]++
		} else {
			counts["away"]++
		}
	}
	return counts
}

// maxAwaySeries limits the series of curfew_connector_away_seconds.
const maxAwaySeries = 100

// awayConnectors is metrics.Sources.AwayConnectors. It prefers those that have left last.
func (p *proxyProcess) awayConnectors() map[string]uint64 {
	away := p.fleet.Get().AwayConnectors()
	latest := slices.SortedFunc(maps.Keys(away), func(a, b string) int {
		return cmp.Or(away[b].Compare(away[a]), cmp.Compare(a, b))
	})

	seconds := map[string]uint64{}
	for _, name := range latest[:min(len(latest), maxAwaySeries)] {
		since := cmp.Or(away[name], p.clock.Wall())
		seconds[name] = uint64(max(0, p.clock.Wall().Sub(since).Seconds()))
	}
	return seconds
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

// noteCut is terminator.Config.Cutting.
func (p *proxyProcess) noteCut(c *session.Connection, why error) {
	p.tunnelEnds.Note(c.Tunnel, c.Service, why)
	if c.Tunnel == 0 {
		p.notices.NoteCut(p.fanout, c, why)
	}
}

// explainTunnelEnd is identity.Config.TunnelEnd.
func (p *proxyProcess) explainTunnelEnd(ctx context.Context, user session.Identity, r api.TunnelEndRequest) *api.Error {
	return p.tunnelEnds.Explain(ctx, p.fanout, user, r)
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
