// SPDX-License-Identifier: Apache-2.0

package api

import "time"

// PathAccessEnds answers GET with a list of AccessEnd, the earliest first. It needs a live session. The parameter
// service selects one service. Only the node that serves a connection knows what its policy engine has said.
const PathAccessEnds = "/v1/access-ends"

// AccessEnd says that policy allows a service only until a time before the end of the session.
type AccessEnd struct {
	Service string    `json:"service"`
	Account string    `json:"account,omitempty"` // if only this account ends then
	At      time.Time `json:"at"`
	Left    Seconds   `json:"left_seconds"` // it does not depend on the client's clock
	// Extendable means that the rule would hold for longer after an extension of the session. Such an end
	// stays in the list when it has passed, with no time left.
	Extendable bool `json:"extendable,omitempty"`
	// Grant is the name of the grant that ends then, if any.
	Grant string `json:"grant,omitempty"`
	// AllConnections means that the end of Account can also end the connections with other accounts. That is so for SSH,
	// if the user may have had a certificate for Account.
	AllConnections bool `json:"all_connections,omitempty"`
}
