// SPDX-License-Identifier: Apache-2.0

package api

import "time"

// PathAccessEnds responds to GET with a list of AccessEnd, earliest first. It requires a live session, and the service
// parameter selects one service. Only the node that serves a connection knows what its policy engine decided.
const PathAccessEnds = "/v1/access-ends"

// AccessEnd is the time at which policy stops allowing a service, if that happens before the session expires.
type AccessEnd struct {
	Service string    `json:"service"`
	Account string    `json:"account,omitempty"` // set if only this account is affected
	At      time.Time `json:"at"`
	Left    Seconds   `json:"left_seconds"` // independent of the client's clock
	// Extendable means that extending the session would also extend access under the rule. Such an entry stays in the
	// list after it expires, with no time left.
	Extendable bool `json:"extendable,omitempty"`
	// Grant is the name of the grant that expires at this time, if any.
	Grant string `json:"grant,omitempty"`
	// AllConnections means that losing Account can also close connections that use other accounts. This applies to SSH
	// if the user may have had a certificate for Account.
	AllConnections bool `json:"all_connections,omitempty"`
}
