// SPDX-License-Identifier: Apache-2.0

package heartbeat

import "time"

// Pace finds requests that follow each other too quickly to be heartbeats, whatever their sizes. The zero value is
// ready. It is not safe for concurrent use.
type Pace struct {
	last  time.Duration // the time of the last request
	short int           // intervals in a row below MinPeriod
}

// Add notes a request, and reports whether the pace is quick. A few short intervals are not enough, because the
// timers of a client can go off close to each other.
func (p *Pace) Add(now time.Duration) (quick bool) {
	if now-p.last < MinPeriod {
		p.short++
	} else {
		p.short = 0
	}
	p.last = now

	return p.short >= maxTimers
}
