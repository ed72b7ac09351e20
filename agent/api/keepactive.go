// SPDX-License-Identifier: Apache-2.0

package api

// PathKeepActive accepts a POST of a KeepActiveRequest on a node that serves the service, and responds with KeptActive.
const PathKeepActive = "/v1/session/keep-active"

// KeepActiveRequest counts as a single activity for the session. A client keeps sending it while its command is
// running.
type KeepActiveRequest struct {
	Service string `json:"service"`           // the service that the command uses
	Program string `json:"program,omitempty"` // for the audit log; excludes arguments, which can contain secrets
}

// KeptActive contains the idle timeouts that apply to a command. Zero means no timeout.
type KeptActive struct {
	// IdleTimeout is the session's idle timeout, which was just reset.
	IdleTimeout Seconds `json:"idle_timeout_seconds,omitzero"`
	// ServiceIdleTimeout still closes any idle connection to the service.
	ServiceIdleTimeout Seconds `json:"service_idle_timeout_seconds,omitzero"`
}
