// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// PathTunnelEnd takes a POST with a TunnelEndRequest, and answers with a TunnelEnd.
const PathTunnelEnd = "/v1/session/tunnel-end"

// TunnelEndRequest asks why a node has just ended or refused a tunnel. The number is as in LostTunnels.
type TunnelEndRequest struct {
	Tunnel session.TunnelID `json:"tunnel"`
	// AllNodes says that it can have been another node, because the client goes through a load balancer.
	AllNodes bool `json:"all_nodes,omitempty"`
}

// TunnelEnd has the text for the user. Why is nil if no node remembers that it has ended the tunnel.
type TunnelEnd struct {
	Why *Error `json:"why,omitempty"`
}
