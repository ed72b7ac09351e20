// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/agent/session"

// Paths on the agent's TLS port for requests that end sessions. Clients authenticate with a bearer token.
const (
	PathSignals = "/v1/signals/" // POST a security event token (RFC 8935); the transmitter's name follows
	PathKill    = "/v1/kill"     // POST KillSignal: KillSignaled
	PathSCIM    = "/scim/v2/"    // SCIM 2.0 (RFC 7644); the provisioner's name follows
)

// KillSignal selects sessions that must end: those that match all fields that are set. It needs a subject, an e-mail address, a
// provider's session or a session.
type KillSignal struct {
	Issuer  string     `json:"issuer,omitempty"`
	Subject string     `json:"subject,omitempty"`
	Email   string     `json:"email,omitempty"`
	SID     string     `json:"sid,omitempty"`    // the ID of the provider's session; needs the issuer
	Session session.ID `json:"session,omitzero"` // the ID of one session
	Reason  string     `json:"reason,omitempty"` // shown to users and kept in the audit log
}

// KillSignaled has the number of sessions that ended on this node. Access is over on all nodes.
type KillSignaled struct {
	Ended   int      `json:"ended"`
	Verdict *Verdict `json:"verdict,omitempty"` // nil unless it has warnings
}
