// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// This file says how much data is a transfer, which holds a session although its user has left. Tunnels and pages
// with the warning bar share this rule.

// A transfer moves Size bytes within Period.
const (
	BulkSize   = 256 << 10
	BulkPeriod = time.Minute
)

// BulkCounter adds up the bytes of one period after the other. The zero value is ready. It is not safe for concurrent use.
type BulkCounter struct {
	ends  time.Duration // the present period
	bytes uint64        // in that period
}

// Add notes n bytes, and reports whether they are part of a transfer. Now counts from any earlier moment.
func (c *BulkCounter) Add(now time.Duration, n uint64) bool {
	if now >= c.ends {
		c.ends = now + BulkPeriod
		c.bytes = 0
	}

	c.bytes += n
	return c.bytes >= BulkSize
}
