// SPDX-License-Identifier: Apache-2.0

package pauses

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

const (
	// patience is how long a step waits for the answers of other members.
	patience = 4 * time.Second
	// correctedWithin is how far apart the time services of two hosts can correct the same pause.
	correctedWithin = time.Hour
)

// step is a step of this host's wall clock. The length is negative if it went back.
type step struct {
	Pause
	State stepState `json:"state"`
}

type stepState string

const (
	stepNew     stepState = "new"     // members may still answer
	stepRefuted stepState = "refuted" // a member has seen no pause
	stepOpen    stepState = "open"    // no member answers, or only those that have rebooted or share the step
)

// readWallBase returns the wall clock minus the boot clock. Only a step changes that: a time service slews both.
func readWallBase(clock session.Clock) (base time.Duration, now session.Instant) {
	for {
		now = clock.Boot()
		wall := clock.Wall()
		if clock.Boot().Sub(now) < shortest/100 { // otherwise the process has stood still in between
			return time.Duration(wall.UnixNano()) - time.Duration(now), now
		}
	}
}

// checkWall notes a step of the wall clock, and returns its length or zero.
func (l *Ledger) checkWall() time.Duration {
	base, now := readWallBase(l.clock)

	l.mu.Lock()
	defer l.mu.Unlock()

	by := base - l.wallBase
	if by.Abs() < shortest {
		return 0
	}

	l.wallBase = base
	l.steps = append(l.steps, step{Pause{At: now, Length: by}, stepNew})
	if len(l.steps) > maxPauses { // as in a List
		l.steps[0].Length += l.steps[1].Length
		l.steps = slices.Delete(l.steps, 1, 2)
	}

	l.version++
	l.judgeStepsLocked()
	return by
}

func (l *Ledger) judgeStepsLocked() {
	now := l.clock.Boot()
	for i, s := range l.steps {
		if state := l.stateOfLocked(s, now); state != s.State {
			l.steps[i].State = state
			l.version++
			l.wake()
		}
	}

	l.steps = slices.DeleteFunc(l.steps, func(s step) bool {
		for _, w := range l.witnesses {
			if w.steppedForwardNear(s.At) {
				return false // the wall clocks may agree again
			}
		}
		return s.State == stepRefuted && now.Sub(s.At) > correctedWithin
	})
}

func (l *Ledger) stateOfLocked(s step, now session.Instant) stepState {
	var shared bool
	for _, w := range l.witnesses {
		if w.Last.Sent <= s.At {
			continue
		}

		sawPause := w.Gain.Length > 0 && w.Gain.To >= s.At.Add(-patience)
		if w.steppedForwardNear(s.At) && l.wallAgreesLocked(w) {
			shared = true
		} else if w.Met < s.At && !sawPause {
			return stepRefuted
		}
	}

	awaitsAnswers := len(l.witnesses) > 0 && now.Sub(s.At) < patience
	if awaitsAnswers || (s.State == stepRefuted && !shared) {
		return s.State
	}
	return stepOpen
}

// steppedForwardNear reports whether a member's time service may have corrected the same pause as this host's did at an
// instant. The lengths need not match, because hosts resume at different times.
func (w *witness) steppedForwardNear(at session.Instant) bool {
	sum := w.WallSteps.Since(at.Add(-correctedWithin)) - w.WallSteps.Since(at.Add(correctedWithin))
	return sum >= shortest
}

// wallAgreesLocked reports whether a member's wall clock agreed with this host's at the last sample.
func (l *Ledger) wallAgreesLocked(w *witness) bool {
	ownBase := l.wallBase
	for _, s := range l.steps {
		if s.At >= w.Last.Sent {
			ownBase -= s.Length
		}
	}

	ahead := w.Last.WallBase - w.Last.Offset - ownBase
	return ahead.Abs() <= sameLength+w.Last.Bound
}

// openStepsLocked returns the steps that count.
func (l *Ledger) openStepsLocked() (list List) {
	for _, s := range l.steps {
		if s.State == stepOpen {
			list = append(list, s.Pause)
		}
	}
	return list
}
