// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// A forward step of the wall clock means that the host was paused, or that the clock is or was wrong. A node without
// a witness cannot tell which. So it suspends a session from the end that the wall clock shows, and ends it only when
// the boot clock agrees. If the wall clock returns before, the session works again.

// ClockSteps describes the steps of the wall clock that no other member has explained. Nobody modifies it.
type ClockSteps struct {
	Booted time.Time // when the boot clock read zero, by the present wall clock
	Last   Instant   // of the last step

	// Since returns the sum of the steps since an instant.
	Since func(Instant) time.Duration
}

// clockStepError is ErrSuspended with another cause.
type clockStepError struct{}

func (clockStepError) Error() string        { return "the wall clock jumped past the session's expiration" }
func (clockStepError) Is(target error) bool { return target == ErrSuspended }

var errClockStep = Refuse(ReasonClockStep, clockStepError{})

// SetClockSteps replaces the steps that count. Nil means none.
func (t *Table) SetClockSteps(steps *ClockSteps) {
	t.mu.Lock()
	unchanged := steps == nil && t.steps == nil
	t.steps = steps
	t.mu.Unlock()

	if !unchanged {
		t.reviewAll(func(*entry, Instant) {})
	}
}

// SuspendedByClock returns the number of sessions that are suspended because of ClockSteps.
func (t *Table) SuspendedByClock() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.steppedOver)
}

// steppedUntilLocked returns when a session ends if the steps were pauses, or zero if they change nothing. That is
// never before the announced end, so a pause that is already counted does not count again.
func (t *Table) steppedUntilLocked(e *entry) Instant {
	if t.steps == nil {
		return 0
	}

	announced := Instant(e.deadline - t.steps.Booted.UnixNano())
	until := max(announced, e.until.Add(-t.steppedLocked(e)), 1)
	if e.until.Sub(until) < closeEnough {
		return 0
	}
	return until
}

// steppedLocked returns the sum of the steps in the life of a session.
func (t *Table) steppedLocked(e *entry) time.Duration {
	return t.steps.Since(e.until - Instant(e.ends-e.born))
}

func (t *Table) isSteppedOverLocked(e *entry, now Instant) bool {
	at := t.steppedUntilLocked(e)
	return at != 0 && now >= at
}

// beforeStepsLocked returns the time of the last step by the wall clock of a session's birth. Its user must have
// authenticated since. If the clock is wrong, the announced end would still lie in the provider's future.
func (t *Table) beforeStepsLocked(e *entry) time.Time {
	return t.steps.Booted.Add(time.Duration(t.steps.Last) - t.steppedLocked(e))
}
