// SPDX-License-Identifier: Apache-2.0

package api

// PathInput takes a POST with an InputReport, at the node of a watched tunnel. The answer is InputNoted.
const PathInput = "/v1/session/input"

// InputReport says that somebody has used the computer of an open tunnel. It never says how.
type InputReport struct {
	Service string  `json:"service"`     // of the tunnel
	Age     Seconds `json:"age_seconds"` // the time since that input
}

// InputNoted is the answer to an InputReport.
type InputNoted struct {
	// IdleTimeout is that of the session, or zero if it has none.
	IdleTimeout Seconds `json:"idle_timeout_seconds,omitzero"`
}
