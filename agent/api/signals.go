// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// Paths on the agent's TLS port for requests that end sessions. Clients authenticate with a bearer token.
const (
	// PathSignals takes a POST with a security event token (RFC 8935). The transmitter's name follows in the path.
	PathSignals = "/v1/signals/"
	// PathKill takes the POST of a webhook with a KillSignal, and answers with KillSignaled.
	PathKill = "/v1/kill"
	// PathSCIM serves SCIM 2.0 (RFC 7644). The provisioner's name follows in the path.
	PathSCIM = "/scim/v2/"
)

// KillSignal is the request of a webhook. It selects sessions that must end: those that match all fields that are set.
// It needs a subject, an e-mail address, a provider's session or a session.
type KillSignal struct {
	Issuer  string     `json:"issuer,omitempty"`
	Subject string     `json:"subject,omitempty"`
	Email   string     `json:"email,omitempty"`
	SID     string     `json:"sid,omitempty"`    // the ID of the provider's session; needs the issuer
	Session session.ID `json:"session,omitzero"` // the ID of one session
	Reason  string     `json:"reason,omitempty"` // shown to users and kept in the audit log
}

// KillSignaled has the number of sessions that ended on this node. No connection is left on any node.
type KillSignaled struct {
	Ended   int      `json:"ended"`
	Verdict *Verdict `json:"verdict,omitempty"` // nil unless it has warnings

	Unseen *UnseenWork `json:"unseen,omitempty"` // nil if the kill names no such work
}
