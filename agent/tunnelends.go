// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"
	"errors"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/internal/daemon/handover"
	"github.com/curfew-proxy/curfew/agent/internal/tunnel/tunnelends"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/proxy"
)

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
