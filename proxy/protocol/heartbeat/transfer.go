// SPDX-License-Identifier: Apache-2.0

package heartbeat

import "time"

// maxShortfall limits the bytes that a transfer must make up for after a pause. So a larger burst always counts.
const maxShortfall = 256 << 10

// Transfer tells a download from a trickle, by the average rate since the last activity. Pauses are part of that
// average, so it does not matter whether the data comes in bursts. It is not safe for concurrent use.
type Transfer struct {
	Rate float64 // that a download exceeds, in bytes a second

	updated   time.Duration
	shortfall float64 // the bytes that were missing for a download at that time
}

// Restart begins a new average at the time of some activity, such as a request. It ignores a time before the last data.
func (t *Transfer) Restart(at time.Duration) {
	if at >= t.updated {
		t.updated = at
		t.shortfall = t.Rate // a few bytes at the very start are no download
	}
}

// Add notes n bytes, and reports whether they bring the average above the rate. A new average then begins.
func (t *Transfer) Add(now time.Duration, n int) (download bool) {
	due := t.Rate * (now - t.updated).Seconds()
	t.shortfall = min(t.shortfall+due, maxShortfall) - float64(n)
	t.updated = now
	if t.shortfall > 0 {
		return false
	}

	t.Restart(now)
	return true
}
