// SPDX-License-Identifier: Apache-2.0

package pauses

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// shortest is the smallest jump of a clock that counts.
	shortest = time.Second
	// maxPauses limits a List, which must fit into a packet.
	maxPauses = 16
	// longest limits what another node can claim, so that sums do not overflow.
	longest = 10 * session.MaxLifetime
)

// Pause is time that a boot clock has missed.
type Pause struct {
	At     session.Instant `json:"at"` // the last reading of that clock that counts as before the pause
	Length time.Duration   `json:"length"`
}

// List has the pauses of one clock, oldest first. Nobody modifies a List.
type List []Pause

// Since returns the time that the clock has missed since a reading.
func (l List) Since(reading session.Instant) (missed time.Duration) {
	for _, p := range l {
		if reading <= p.At {
			missed += p.Length
		}
	}
	return missed
}

// Total returns the length of all pauses.
func (l List) Total() time.Duration { return l.Since(-session.Forever) }

// with returns the list with later pauses. If it gets too long, the oldest pause absorbs the next one. So the total
// stays, and no session gets shorter.
func (l List) with(later ...Pause) List {
	l = slices.Concat(l, later)
	for len(l) > maxPauses {
		l[0].Length += l[1].Length
		l = slices.Delete(l, 1, 2)
	}
	return l
}

// extends reports whether a list from another node is valid, and has more than the known one.
func (l List) extends(known List) bool {
	tooLong := func(p Pause) bool { return p.Length.Abs() > longest }
	return len(l) <= maxPauses && !slices.ContainsFunc(l, tooLong) && l.Total() > known.Total()
}

// Drift returns how far two clocks can drift apart in a time: 100 millionths each.
func Drift(age time.Duration) time.Duration { return max(age, 0) / 5000 }
