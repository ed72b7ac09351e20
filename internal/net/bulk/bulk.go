// SPDX-License-Identifier: Apache-2.0

// Package bulk says how much data is a transfer, which holds a session although its user has left. Tunnels and pages
// with the warning bar share this rule. The package knows no protocol.
package bulk

import "time"

// A transfer moves Size bytes within Period.
const (
	Size   = 256 << 10
	Period = time.Minute
)

// Counter adds up the bytes of one period after the other. The zero value is ready. It is not safe for concurrent use.
type Counter struct {
	ends  time.Duration // the present period
	bytes uint64        // in that period
}

// Add notes n bytes, and reports whether they are part of a transfer. Now counts from any earlier moment.
func (c *Counter) Add(now time.Duration, n uint64) bool {
	if now >= c.ends {
		c.ends = now + Period
		c.bytes = 0
	}

	c.bytes += n
	return c.bytes >= Size
}
