// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// PathTunnelEnd accepts a POST of a TunnelEndRequest, and responds with a TunnelEnd.
const PathTunnelEnd = "/v1/session/tunnel-end"

// TunnelEndRequest asks why a node just closed or refused a tunnel. The tunnel's ID is the same as in LostTunnels.
type TunnelEndRequest struct {
	Tunnel session.TunnelID `json:"tunnel"`
	// AllNodes means that the tunnel may have been on another node, because the client connects through a load
	// balancer.
	AllNodes bool `json:"all_nodes,omitempty"`
}

// TunnelEnd contains the message for the user. Why is nil if no node has a record of closing the tunnel.
type TunnelEnd struct {
	Why *Error `json:"why,omitempty"`
}
