// SPDX-License-Identifier: Apache-2.0

package endtext

import "time"

// ClosedError is in a refusal by rules that allow the user at other times.
type ClosedError struct {
	Opens time.Time // in the zone in which to show it; zero if no opening is in sight
}

// Error goes on after "db is ".
func (e *ClosedError) Error() string {
	if e.Opens.IsZero() {
		return "closed: the time that policy allows is over"
	}

	layout := "Mon 2006-01-02 15:04 MST"
	if e.Opens.Second() != 0 {
		layout = "Mon 2006-01-02 15:04:05 MST"
	}
	return "closed until " + e.Opens.Format(layout)
}
