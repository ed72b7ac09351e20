// SPDX-License-Identifier: Apache-2.0

package api

// PathKeepActive takes a POST with a KeepActiveRequest, at a node of the service. The answer is KeptActive.
const PathKeepActive = "/v1/session/keep-active"

// KeepActiveRequest counts as activity of the session once. A client repeats it while its command runs.
type KeepActiveRequest struct {
	Service string `json:"service"`           // that the command uses
	Program string `json:"program,omitempty"` // for the audit trail; without arguments, which can have secrets
}

// KeptActive has the idle timeouts that concern a command. Zero means that there is none.
type KeptActive struct {
	// IdleTimeout is that of the session. It has just begun anew.
	IdleTimeout Seconds `json:"idle_timeout_seconds,omitzero"`
	// ServiceIdleTimeout still ends each idle connection to the service.
	ServiceIdleTimeout Seconds `json:"service_idle_timeout_seconds,omitzero"`
}
