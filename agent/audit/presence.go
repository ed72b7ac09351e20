// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import "time"

// The budgets of a series of connections. People stay within them, and pools and floods do not.
const (
	// listedAccesses is how often a user can connect anew in a row, with records of the beginning and the end.
	listedAccesses = 100
	// listedOverlaps is how many openings and closes in a row have records while another connection is open.
	listedOverlaps = 40
	// budgetRefill is the time in which a budget grows by one.
	budgetRefill = 2 * time.Minute
	// calmTime is the pause after which a used-up budget allows records again.
	calmTime = 3 * budgetRefill
)

// budget is a leaky bucket that also counts the events which it refuses. So a pool gets no records while it is busy.
type budget struct{ refilled time.Time }

// take counts an event, and reports whether a budget of some size has room for it.
func (b *budget) take(now time.Time, size int) bool {
	limit := time.Duration(size) * budgetRefill
	used := max(b.refilled.Sub(now), 0) + budgetRefill

	b.refilled = now.Add(min(used, limit+calmTime-budgetRefill))
	return used <= limit
}

// presence follows whether the user of a series is connected, and chooses the openings and closes that get records.
//
// It does not count connections from before an upgrade, or from the session that this one has extended. So it can see
// a pause where there was none, but it never misses one.
type presence struct {
	open               int
	beganListed        bool // the present access has a record of its beginning, so its end gets one too
	accesses, overlaps budget
	hidden             hidden
}

// hidden says what the waiting sums of a series hide.
type hidden struct {
	change time.Time // the last one between connected and not connected, or zero
	pause  bool
	noRoom bool // a record was within its budget, but the trail was short of room
}

// opened counts an opening, and reports whether it gets a record. The first of its kind always does.
func (p *presence) opened(now time.Time, o occurrence, isFirst bool) (listed bool) {
	p.open++
	if p.open > 1 {
		return !o.passive && p.fits(p.overlaps.take(now, listedOverlaps), o)
	}

	inBudget := p.accesses.take(now, listedAccesses)
	p.beganListed = isFirst || p.fits(inBudget, o)
	if !p.beganListed {
		p.hidden.pause = !p.hidden.change.IsZero()
		p.hidden.change = now
	}
	return p.beganListed
}

// closed is like opened, for a close. WasCounted says that opened has counted the connection.
func (p *presence) closed(now time.Time, o occurrence, isFirst, wasCounted bool) (listed bool) {
	if wasCounted {
		p.open--
	}

	switch {
	case isFirst:
		return true
	case p.open > 0:
		return !o.passive && p.fits(p.overlaps.take(now, listedOverlaps), o)
	case wasCounted:
		listed = p.beganListed
	default: // it may be the last one
		listed = p.fits(p.overlaps.take(now, listedOverlaps), o)
	}

	if !listed {
		p.hidden.change = now
	}
	return listed
}

// fits reports whether a record is within its budget, and has room in the trail. It notes a lack of room.
func (p *presence) fits(inBudget bool, o occurrence) bool {
	if inBudget && o.noRoom {
		p.hidden.noRoom = true
	}
	return inBudget && !o.noRoom
}

// hasCalmedDown reports whether a flood is over, so that its sums need not wait for the end of their interval.
func (p *presence) hasCalmedDown(now time.Time) bool {
	return !p.hidden.change.IsZero() && !p.hidden.noRoom && now.Sub(p.hidden.change) >= calmTime
}
