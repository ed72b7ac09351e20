// SPDX-License-Identifier: Apache-2.0

package api

// Values of WayAround.State.
const (
	AroundOutside    = "listens-outside" // the server listens at an address that other hosts may reach
	AroundLoopback   = "loopback-only"   // it listens only for the users of its host
	AroundNotChecked = "not-checked"     // the node does not see its listeners
)

// WayAround is what a node knows about ways to a service's server that do not lead through Curfew. It sees no firewall.
type WayAround struct {
	State string `json:"state"` // `listens-outside`, `loopback-only` or `not-checked`
	Text  string `json:"text"`  // for people
}
