// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// These types appear in requests and responses.
type (
	ID          = session.ID
	Key         = session.Key
	Identity    = session.Identity
	End         = session.End
	Reason      = session.Reason
	Instant     = session.Instant
	Socket      = session.Socket
	Tuple       = session.Tuple
	TunnelID    = session.TunnelID
	Requirement = session.Requirement
	TimedGrant  = session.TimedGrant
)
