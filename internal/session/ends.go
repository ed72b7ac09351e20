// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"errors"
)

// endRule is the cutoff of a kill or of a provider's logout. It ends the sessions that began before it.
type endRule struct{}

// NeedsClock reports whether the effect of a cutoff depends on the clock of its origin.
func (w *Cutoff) NeedsClock() bool { return is[endRule](decodeCutoff(*w)) }

func (endRule) check(w *Cutoff) error {
	switch {
	case w.plainIssuer() == "":
		if w.SID != "" || w.Fresh != 0 {
			return errors.New("a provider session or fresh sign-in needs an issuer")
		}
	case w.SID == UnnamedSID:
		if w.Subject == "" || w.Fresh != 0 {
			return errors.New("unnamed sessions need a subject and can't require a fresh sign-in")
		}
	case (w.Subject == "") == (w.SID == ""):
		return errors.New("an issuer needs either a subject or a session")
	}
	return nil
}

func (endRule) ends(t *Table, w *Cutoff, s *Session) bool {
	return s.stale(w, t.issuers[s.Identity.Issuer].timed) || s.evades(w, false) || t.bornBeforeLocked(s.Origin, s.Born, w)
}

// forgetAt uses the wall clock if the clock of the cutoff cannot be read. Then all nodes delete the cutoff at about
// the same time, and none learns it again from another.
func (endRule) forgetAt(t *Table, w *Cutoff) Instant {
	keep := cmp.Or(w.Keep, MaxLifetime)
	if at, known := t.cfg.Timebase.Local(w.Origin, w.Before); known && w.Origin != (Origin{}) {
		return at.Add(keep)
	}
	if w.End.At.IsZero() {
		return w.Learned.Add(keep)
	}
	return t.instantLocked(w.End.At.Add(keep))
}

// bornBeforeLocked reports whether a session that began at born is older than the cutoff. If the clock of the cutoff
// cannot be read any more, because its node is gone, the cutoff ends the sessions that existed when this node learned
// of it.
func (t *Table) bornBeforeLocked(o Origin, born OriginTime, w *Cutoff) bool {
	if w.SID != "" && w.SID != UnnamedSID && w.Fresh == 0 { // a provider's session that has ended cannot begin a session here
		return true
	}
	alone := Origin{} // a node without a cluster: its boots have no numbers
	if o == w.Origin && o != alone {
		return born < w.Before
	}
	b, known := t.cfg.Timebase.Local(o, born)
	if !known {
		return true
	}
	at, known := t.cfg.Timebase.Local(w.Origin, w.Before)
	switch {
	case !known && w.Fresh != 0: // the caller has checked the time of the authentication, which needs no clock
		return false
	case w.Origin == alone:
		at = min(at, w.Learned)
	case !known:
		at = t.aged(w.Learned).Add(timingError)
	}
	return b < at
}
