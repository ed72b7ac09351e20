// SPDX-License-Identifier: Apache-2.0

package pauses

import (
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Sample is one comparison with the clocks of another member.
type Sample struct {
	Sent     session.Instant `json:"sent"`      // when this host asked
	Reading  session.Instant `json:"reading"`   // of the member's boot clock
	Offset   time.Duration   `json:"offset"`    // this host's boot clock minus the member's
	Bound    time.Duration   `json:"bound"`     // the largest error of Offset
	WallBase time.Duration   `json:"wall_base"` // the member's wall clock minus its boot clock
}

// witness is what this host has seen of another member's clocks, in that member's present boot.
type witness struct {
	Boot uint64          `json:"boot"`
	Met  session.Instant `json:"met"` // Sent of the first sample
	Last Sample          `json:"last"`

	Gain gain `json:"gain,omitzero"`
	// Unexplained is how far its boot clock has fallen behind, beyond the known pauses of both hosts. It is negative
	// for a clock that is ahead.
	Unexplained Pause `json:"unexplained,omitzero"`
	WallSteps   List  `json:"wall_steps,omitempty"` // at instants of this host

	stored Sample // Last in the file
}

// gain is the last jump of a member's boot clock, if that was forward. No clock does that by itself, so it says that
// this host was paused between two instants.
type gain struct {
	From   session.Instant `json:"from"`
	To     session.Instant `json:"to"`
	Length time.Duration   `json:"length"`
}

func (g gain) overlaps(other gain) bool {
	return g.Length > 0 && g.From < other.To && other.From < g.To
}

// Observe notes a sample of a member's clocks, and the pauses that the member has announced with it. A sample is not
// usable if it is outdated, or so rough that it could hide a jump. After a jump of either boot clock, earlier offsets
// are void.
func (l *Ledger) Observe(o session.Origin, s Sample, announced List) (usable, jumped bool) {
	if s.Bound > shortest {
		return false, false
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	w := l.witnessLocked(o)
	if w != nil && s.Sent < w.Last.Sent {
		return false, false
	}

	var explained time.Duration
	if announced.extends(l.others[o]) {
		explained = announced.Total() - l.others[o].Total()
		l.setLocked(o, announced)
	}

	if w == nil {
		l.forgetLocked(o.Node)
		l.witnesses[o.Node] = &witness{Boot: o.Boot, Met: s.Sent, Last: s}
		l.wake()
		return true, false
	}

	jumped = w.follow(s, explained, l.clock.Boot())

	// The next process compares with the stored sample. An old one could feign a pause, or hide one.
	if (s.Offset-w.stored.Offset).Abs() > shortest/4 || Drift(s.Sent.Sub(w.stored.Sent)) > shortest {
		l.wake()
	}
	return true, jumped
}

// follow compares a sample with the last one. Explained is the length of the member's new pauses.
func (w *witness) follow(s Sample, explained time.Duration, now session.Instant) (jumped bool) {
	ahead := w.Last.Offset - s.Offset
	jumped = ahead.Abs() >= shortest+s.Bound+w.Last.Bound+Drift(s.Sent.Sub(w.Last.Sent))
	if jumped {
		w.Gain = gain{From: w.Last.Sent, To: now, Length: min(max(ahead, 0), longest)}
	} else {
		ahead = 0
	}
	w.fallBehind(-ahead - explained)

	if by := s.WallBase - w.Last.WallBase; by.Abs() >= shortest {
		w.WallSteps = w.WallSteps.with(Pause{At: now, Length: by})
	}

	w.Last = s
	return jumped
}

// fallBehind adds to Unexplained. What is left of two measurements of the same pause is dropped.
func (w *witness) fallBehind(by time.Duration) {
	if w.Unexplained.Length == 0 {
		w.Unexplained.At = w.Last.Reading
	}

	w.Unexplained.Length += by
	if w.Unexplained.Length.Abs() < shortest/2 {
		w.Unexplained = Pause{}
	}
}

// InDoubt reports whether a member's clock has jumped against this host's, and nothing has explained that.
func (l *Ledger) InDoubt(o session.Origin) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()

	w := l.witnessLocked(o)
	return w != nil && w.Unexplained.Length != 0
}

// Forget is for a node that is no member any more. Its pauses stay, because its sessions do.
func (l *Ledger) Forget(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forgetLocked(node)
}

func (l *Ledger) forgetLocked(node string) {
	if w := l.witnesses[node]; w != nil && w.Unexplained.Length != 0 {
		o := session.Origin{Node: node, Boot: w.Boot}
		l.setLocked(o, l.others[o].with(w.Unexplained))
	}
	delete(l.witnesses, node)
}

// witnessLocked returns the witness with a clock, or nil.
func (l *Ledger) witnessLocked(o session.Origin) *witness {
	if w := l.witnesses[o.Node]; w != nil && w.Boot == o.Boot {
		return w
	}
	return nil
}
