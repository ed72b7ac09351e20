// SPDX-License-Identifier: Apache-2.0

//go:build linux

package agent

import (
	"context"

	"github.com/curfew-proxy/curfew/agent/internal/tunnel/tunnelends"
	"github.com/curfew-proxy/curfew/agent/session"
)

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
