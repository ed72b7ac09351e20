// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// PathLostTunnels accepts a POST of LostTunnels. It responds with an empty object after the agent closes those
// connections of the session.
const PathLostTunnels = "/v1/session/lost-tunnels"

// MaxLostTunnels limits the tunnels in one request.
const MaxLostTunnels = 500

// LostTunnels lists up to MaxLostTunnels connections that the client couldn't close, for example after its address
// changed. Each ID is the 8-byte big-endian number from the TLS exporter `EXPORTER-curfew-tunnel-id`.
type LostTunnels struct {
	Tunnels []session.TunnelID `json:"tunnels"`
	// AllNodes means that the connections may be on another node, because the client connects through a load balancer.
	AllNodes bool `json:"all_nodes,omitempty"`
}
