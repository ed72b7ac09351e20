// SPDX-License-Identifier: Apache-2.0

package api

// Values of WayAround.State.
const (
	AroundOutside    = "listens-outside" // the server listens on an address that other hosts may be able to reach
	AroundLoopback   = "loopback-only"   // the server only accepts connections from its own host
	AroundNotChecked = "not-checked"     // the node can't see the server's listeners
)

// WayAround is what a node can tell about direct access to a service's server that bypasses Curfew. The node can't see
// firewalls.
type WayAround struct {
	State string `json:"state"` // `listens-outside`, `loopback-only`, or `not-checked`
	Text  string `json:"text"`  // human-readable
}
