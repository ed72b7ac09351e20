// SPDX-License-Identifier: Apache-2.0

package api

// PathInput accepts a POST of an InputReport on the node of a watched tunnel, and responds with InputNoted.
const PathInput = "/v1/session/input"

// InputReport says that someone used the computer that has a tunnel open. It never says what the input was.
type InputReport struct {
	Service string  `json:"service"`     // the tunnel's service
	Age     Seconds `json:"age_seconds"` // the time since the input
}

// InputNoted is the response to an InputReport.
type InputNoted struct {
	// IdleTimeout is the session's idle timeout, or zero if it has none.
	IdleTimeout Seconds `json:"idle_timeout_seconds,omitzero"`
}
