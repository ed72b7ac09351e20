// SPDX-License-Identifier: Apache-2.0

package api

import "github.com/curfew-proxy/curfew/internal/session"

// Paths on the main port for requests that terminate sessions. Clients authenticate with a bearer token.
const (
	// PathSignals accepts a POST of a security event token (RFC 8935). The transmitter's name follows in the path.
	PathSignals = "/v1/signals/"
	// PathKill accepts a webhook's POST of a KillSignal, and responds with KillSignaled.
	PathKill = "/v1/kill"
	// PathSCIM serves SCIM 2.0 (RFC 7644). The provisioner's name follows in the path.
	PathSCIM = "/scim/v2/"
)

// KillSignal is a webhook's request to terminate the sessions that match every field that is set. It requires a
// subject, an email address, a provider session, or a session.
type KillSignal struct {
	Issuer  string     `json:"issuer,omitempty"`
	Subject string     `json:"subject,omitempty"`
	Email   string     `json:"email,omitempty"`
	SID     string     `json:"sid,omitempty"`    // the provider's session ID; requires the issuer
	Session session.ID `json:"session,omitzero"` // the ID of one session
	Reason  string     `json:"reason,omitempty"` // shown to users and kept in the audit log
}

// KillSignaled reports how many sessions were terminated on this node. No connections are left on any node.
type KillSignaled struct {
	Ended   int      `json:"ended"`
	Verdict *Verdict `json:"verdict,omitempty"` // nil unless there are warnings, or `over` is false

	Unseen *UnseenWork `json:"unseen,omitempty"` // nil if the kill reports no such work
}
