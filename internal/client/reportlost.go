// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/stall"
	"github.com/curfew-proxy/curfew/internal/session"
)

// destination is where the report about a tunnel must go, and with which key.
type destination struct {
	address     Address
	certificate string
}

func (t *watchedTunnel) destination() destination { return destinationOf(t.agent, t.conn) }

func destinationOf(signedIn *Agent, tunnel *tls.Conn) destination {
	d := destination{address: signedIn.Named()}
	if socket, ok := tunnel.NetConn().(*patientConn); ok {
		d.address = socket.dialled
	}
	if cert := signedIn.cert; cert != nil {
		d.certificate = string(cert.Certificate[0])
	}
	return d
}

// node returns the agent at the address of a tunnel, and whether another node than the tunnel's can answer there.
func (t *watchedTunnel) node() (_ *Agent, mayBeAnother bool) {
	address := t.destination().address
	v := t.agent.Store.loadCluster()
	return t.agent.via(func(*clusterView) []Address { return []Address{address} }), v.Cluster != "" && !v.isDirect(address)
}

func byDestination(tunnels []*watchedTunnel) map[destination][]*watchedTunnel {
	groups := map[destination][]*watchedTunnel{}
	for _, t := range tunnels {
		d := t.destination()
		groups[d] = append(groups[d], t)
	}
	return groups
}

// lostReport is the result of reportLost.
type lostReport struct {
	answered bool       // by the agent; a captive portal lacks its certificate
	accepted bool       // another report would not help
	local    netip.Addr // of this computer, on the connection of the report
	remote   netip.Addr // its other end
}

// reportLost names tunnels to the agent at the destination of one, on a new connection. Without any, it only tests
// whether the agent answers.
func reportLost(ctx context.Context, to *watchedTunnel, tunnels []*watchedTunnel) (report lostReport) {
	node, allNodes := to.node()
	defer node.http.CloseIdleConnections()

	lost := api.LostTunnels{AllNodes: allNodes}
	for _, t := range tunnels {
		lost.Tunnels = append(lost.Tunnels, session.TunnelIDOf(t.conn.ConnectionState()))
	}

	var answered atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			report.local = ipOf(info.Conn.LocalAddr())
			report.remote = ipOf(info.Conn.RemoteAddr())
		},
		GotFirstResponseByte: func() { answered.Store(true) },
	})
	ctx, cancel := stall.WithHTTPTimeout(ctx, explainTimeout)
	defer cancel()

	err := node.do(ctx, http.MethodPost, api.PathLostTunnels, lost, &struct{}{})

	refusal, _ := errors.AsType[*api.Error](err)
	tooSoon := refusal != nil && refusal.Code == api.CodeTooMany
	report.answered = answered.Load()
	report.accepted = report.answered && !tooSoon
	return report
}
