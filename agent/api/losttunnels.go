// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// PathLostTunnels takes a POST with LostTunnels. The answer is an empty object, after the agent has ended those
// connections of the session.
const PathLostTunnels = "/v1/session/lost-tunnels"

// MaxLostTunnels limits the tunnels in one request.
const MaxLostTunnels = 500

// LostTunnels names up to MaxLostTunnels connections whose client could not close them, for example after a change of
// its address. Each is the number from the 8 bytes (big-endian) of the TLS exporter `EXPORTER-curfew-tunnel-id`.
type LostTunnels struct {
	Tunnels []session.TunnelID `json:"tunnels"`
	// AllNodes says that another node can have them, because the client goes through a load balancer.
	AllNodes bool `json:"all_nodes,omitempty"`
}
