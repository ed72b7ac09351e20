// SPDX-License-Identifier: Apache-2.0

package api

import "time"

// OldProcess is a proxy process that an upgrade has replaced. It relays its connections until they end.
type OldProcess struct {
	PID         int       `json:"pid"`
	Version     string    `json:"version"`
	Since       time.Time `json:"since"` // when it was replaced
	Until       time.Time `json:"until"` // when its connections are ended: see limits.old_process_age
	Connections int       `json:"connections"`
}

// TrailerAskAgain is the HTTP trailer of a stream that an upgrade has ended. The new process answers the next request.
const TrailerAskAgain = "Curfew-Ask-Again"
