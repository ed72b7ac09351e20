// SPDX-License-Identifier: Apache-2.0

package pauses

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// One wrong clock must end nothing on other hosts. So a pause needs two witnesses: two members, or a member and this
// host's wall clock. One member is enough only if no other could answer.

const (
	// soleWitnessFor is how long the word of one member can count. Dead members are known as such by then.
	soleWitnessFor = time.Minute
	// sameLength is how far two clocks may disagree about the length of one pause.
	sameLength = 2 * time.Second
)

// Verdict says that this host was paused.
type Verdict struct {
	Pauses List
	proof  gain
	byWall bool // the pauses are steps of the wall clock
}

// Judge returns the pauses that the witnesses have shown, if there are any. The caller must then call Count. Otherwise
// it judges the steps of the wall clock. Live has the members that may answer. A member calls Judge every second.
func (l *Ledger) Judge(live []string) (v Verdict, paused bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, w := range l.witnesses {
		if w.Gain.Length <= v.proof.Length {
			continue
		}

		proof, agreeing := l.agreementLocked(w.Gain)
		if byWall := l.stepsForLocked(proof); byWall != nil {
			v = Verdict{Pauses: byWall, proof: proof, byWall: true}
		} else if agreeing >= 2 || l.isSoleWitnessLocked(w, live) {
			// The wall clock may still be behind, and with it the announced ends of all sessions up to now.
			v = Verdict{Pauses: List{{At: proof.To, Length: proof.Length}}, proof: proof}
		}
	}

	if v.Pauses == nil {
		l.judgeStepsLocked()
	}
	return v, v.Pauses != nil
}

// agreementLocked counts the witnesses that have seen at least a gain, and narrows down its time.
func (l *Ledger) agreementLocked(g gain) (_ gain, agreeing int) {
	for _, w := range l.witnesses {
		if w.Gain.overlaps(g) && w.Gain.Length >= g.Length {
			g.From = max(g.From, w.Gain.From)
			g.To = min(g.To, w.Gain.To)
			agreeing++
		}
	}
	return g, agreeing
}

func (l *Ledger) isSoleWitnessLocked(w *witness, live []string) bool {
	for node, other := range l.witnesses {
		couldTell := other != w && other.Met <= w.Gain.From
		if couldTell && (other.Last.Sent >= w.Gain.To || slices.Contains(live, node)) {
			return false
		}
	}
	return l.clock.Boot().Sub(w.Gain.To) < soleWitnessFor
}

// stepsForLocked returns the steps of the wall clock as pauses, if they add up to a gain. They tell a host that was cut
// off for long which of its sessions are older than the pause.
func (l *Ledger) stepsForLocked(g gain) (list List) {
	for _, s := range l.steps {
		if s.At > g.From {
			list = append(list, Pause{At: min(s.At, g.To), Length: s.Length})
		}
	}

	rest := g.Length - list.Total()
	if list == nil || rest.Abs() > sameLength+Drift(g.To.Sub(g.From)) {
		return nil
	}
	list[len(list)-1].Length += rest
	return list
}

// Count adds the pauses of a verdict to those of this host. The returned function says how much to subtract from the
// offset of a clock that was measured at an instant.
func (l *Ledger) Count(v Verdict) (outdatedBy func(session.Origin, session.Instant) time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.own = l.own.with(v.Pauses...)
	if v.byWall { // other steps stay: the witnesses may have been paused for a part of the time
		l.steps = slices.DeleteFunc(l.steps, func(s step) bool { return s.At > v.proof.From })
	}

	ofWitness := map[session.Origin]time.Duration{}
	for node, w := range l.witnesses {
		ofWitness[session.Origin{Node: node, Boot: w.Boot}] = w.assume(v.proof)
	}

	return func(o session.Origin, measured session.Instant) time.Duration {
		if by, ok := ofWitness[o]; ok {
			return by
		}
		return v.Pauses.Since(measured)
	}
}

// Counted has the Watcher store and apply the result of Count. Call it when the table has counted the pauses.
func (l *Ledger) Counted() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version++
	l.wake()
}

// assume treats a witness as if it had shown a pause, and returns the part that it has not shown. If it was paused,
// too, its next sample falls behind.
func (w *witness) assume(proof gain) (rest time.Duration) {
	switch {
	case w.Gain.overlaps(proof):
		rest = proof.Length - w.Gain.Length
		w.fallBehind(w.Gain.Length)
		w.Gain = gain{}
	case w.Met <= proof.From:
		rest = proof.Length
	}

	w.Last.Offset -= rest
	return rest
}
