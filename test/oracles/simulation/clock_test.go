// SPDX-License-Identifier: Apache-2.0

package simulation

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// clock is the clock of a host with its own boot time, drift and a wrong wall clock.
type clock struct {
	start time.Time
	boot  time.Duration // CLOCK_BOOTTIME at the start
	ppm   int64

	mu   sync.Mutex
	wall time.Duration // offset of the wall clock
}

// Boot, Coarse and Wall implement session.Clock.
func (c *clock) Boot() session.Instant {
	d := time.Since(c.start)
	return session.Instant(c.boot + d + d*time.Duration(c.ppm)/1_000_000)
}

func (c *clock) Coarse() session.Instant { return c.Boot() }

func (c *clock) Wall() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Add(c.wall)
}

func (c *clock) step(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall += d
}
