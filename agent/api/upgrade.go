// SPDX-License-Identifier: Apache-2.0

package api

import "time"

// OldProcess is a proxy process that was replaced by an upgrade. It keeps relaying its connections until they close.
type OldProcess struct {
	PID         int       `json:"pid"`
	Version     string    `json:"version"`
	Since       time.Time `json:"since"` // when it was replaced
	Until       time.Time `json:"until"` // when its connections will be closed; see limits.old_process_age
	Connections int       `json:"connections"`
}

// TrailerAskAgain is the HTTP trailer on a stream that was closed by an upgrade. The new process handles the next
// request.
const TrailerAskAgain = "Curfew-Ask-Again"
