// SPDX-License-Identifier: Apache-2.0

package lastinput

import "time"

// ticksSince returns the time between two tick counts of Windows. They are milliseconds, and wrap after 49.7 days.
func ticksSince(input, now uint32) time.Duration {
	// An input can be stamped a little ahead of the clock. The sign of the difference would not do as a test: after
	// 25 days without input, it would say "now" for the next 25.
	if ahead := time.Duration(input-now) * time.Millisecond; ahead <= maxAhead {
		return 0
	}
	return time.Duration(now-input) * time.Millisecond
}
