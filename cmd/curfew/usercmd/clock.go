// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"fmt"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// clockTolerance is the difference between two clocks that is not worth a note.
const clockTolerance = 2 * time.Minute

// clockNote compares this computer's clock with that of the agent that has just described a session. It returns "" if
// they agree, or if the session does not show the agent's time.
func clockNote(s api.Session, now time.Time) string {
	if s.Ended != nil || s.DeadlineLeft <= 0 || s.Deadline.IsZero() {
		return ""
	}
	atAgent := s.Deadline.Add(-s.DeadlineLeft.Duration())
	if now.Sub(atAgent).Abs() < clockTolerance {
		return ""
	}

	const layout = "2006-01-02 15:04 UTC"
	return fmt.Sprintf("this computer's clock says %s, but the agent's says %s; "+
		"your session expires according to the agent's clock",
		now.UTC().Format(layout), atAgent.UTC().Format(layout))
}
