// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// Instant is a reading of CLOCK_BOOTTIME in nanoseconds. This clock also runs in suspend, and nobody can set it.
// It stands still while a virtual machine is paused: see pause.go and clockstep.go. An Instant is valid
// only on one host until its next boot. Zero means "none".
type Instant int64

// Clock reads the clocks of the host. It is safe for concurrent use.
type Clock interface {
	Boot() Instant // CLOCK_BOOTTIME
	// Coarse is faster than Boot. It is never ahead of Boot. After a suspend it can be behind for a second.
	Coarse() Instant
	// Wall reads the wall clock. Use it only for people, and for times that must survive a reboot.
	Wall() time.Time
}

// Add returns i moved by d.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub returns i - j.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Earliest returns the earliest of its arguments. It ignores zeros.
func Earliest(is ...Instant) Instant {
	var min Instant
	for _, i := range is {
		if i != 0 && (min == 0 || i < min) {
			min = i
		}
	}
	return min
}
