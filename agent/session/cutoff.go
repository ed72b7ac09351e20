// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// cutoffs holds at most two cutoffs for each target and origin: one that requires a fresh sign-in, and one that does
// not. Guarded by Table.mu.
type cutoffs struct {
	byScope map[cutoffScope][]*storedCutoff
	locks   map[*storedCutoff]bool // also those that have ended
	owned   ownedLocks
	count   int
	sweep   Instant // when to delete old cutoffs next
	// version changes with what Table.Cutoffs returns.
	version uint64
}

const cutoffSweep = time.Second // the shortest time between two sweeps

type storedCutoff struct {
	Cutoff
	unsaved bool // it may not be on the disk yet
}

// put adds a cutoff, or merges it with the stored one. It returns the stored cutoff, and whether that is new or
// changed.
func (c *cutoffs) put(w Cutoff) (now *storedCutoff, news bool) {
	list := c.byScope[w.scope()]
	for _, old := range list {
		if !old.mergesWith(&w) {
			continue
		}
		merged := mergeCutoffs(old.Cutoff, w)
		if merged == old.Cutoff {
			return old, false
		}
		*old = storedCutoff{merged, true}
		c.version++
		return old, true
	}
	now = &storedCutoff{w, true}
	c.byScope[w.scope()] = append(list, now)
	if w.kind() == kindLock {
		c.locks[now] = true
		c.owned.add(now)
	}
	c.count++
	c.version++
	return now, true
}

func (w *Cutoff) mergesWith(o *Cutoff) bool {
	return w.Issuer == o.Issuer && w.Subject == o.Subject && w.SID == o.SID && w.Origin == o.Origin &&
		(w.Fresh != 0) == (o.Fresh != 0)
}

// putCutoffLocked is put for a cutoff that may be too old: the node that sent it has not deleted it yet. It returns
// nil for that.
func (t *Table) putCutoffLocked(w Cutoff, now Instant) (stored *storedCutoff, news bool) {
	forget := t.forgetCutoffAtLocked(&w)
	if forget <= now {
		return nil, false
	}
	switch w.kind() {
	case kindMark:
		t.noteIssuerLocked(w.mark())
	case kindUnlock:
		forget = now // its lock is deleted earlier now
	}
	t.cutoffs.sweep = min(t.cutoffs.sweep, max(forget, now.Add(cutoffSweep)))
	if stored, news = t.cutoffs.put(w); news {
		t.followed.cutoff(stored)
	}
	return stored, news
}

// mergeCutoffs merges two cutoffs of one scope and origin. It is commutative, associative and idempotent. Messages
// can arrive in any order, so Fresh may come from one cutoff and everything else from the other. The result is kept
// until both would have been forgotten.
func mergeCutoffs(a, b Cutoff) Cutoff {
	out := a
	if compareCutoffs(&a, &b) < 0 {
		out = b
	}
	out.Fresh = max(a.Fresh, b.Fresh)
	if until := max(a.keptUntil(), b.keptUntil()); out.kind() != kindMark && until > out.keptUntil() {
		if out.Keep = time.Duration(until - out.Before); out.Keep >= MaxLifetime {
			out.Keep = 0 // which means MaxLifetime
		}
	}
	return out
}

// compareCutoffs orders two cutoffs of one scope and origin by their time. Before alone is not enough: the boots of a
// node without a cluster share one origin, and its clock starts again at each.
func compareCutoffs(a, b *Cutoff) int {
	switch {
	case a.kind() == kindMark:
		return cmp.Or(a.End.At.Compare(b.End.At), cmp.Compare(a.Before, b.Before), compareEnds(&a.End, &b.End),
			cmp.Compare(a.Keep, b.Keep))
	case a.Origin == Origin{} && a.Learned != 0 && b.Learned != 0: // the store converts Learned to this boot
		return cmp.Compare(min(Instant(a.Before), a.Learned), min(Instant(b.Before), b.Learned))
	}
	return cmp.Compare(a.Before, b.Before)
}

func (w *Cutoff) keptUntil() OriginTime { return w.Before + OriginTime(cmp.Or(w.Keep, MaxLifetime)) }

// check returns an error if a cutoff is invalid.
func (w *Cutoff) check() error {
	if w.Before <= 0 || w.End.Reason == "" || w.Keep < 0 || w.Keep > MaxLifetime || w.Fresh < 0 || w.Fresh != 0 && (w.Issuer == "" || w.SID == UnnamedSID) ||
		w.kind() != kindEnd && w.End.At.IsZero() ||
		w.Issuer != "" && w.Subject == "" && w.SID == "" || w.SID != "" && (w.Issuer == "" || (w.Subject != "") != (w.SID == UnnamedSID)) {
		return fmt.Errorf("cutoff of %q (session %q at %q) before %d: invalid", w.Subject, w.SID, w.Issuer, w.Before)
	}
	return nil
}

// Raise ends every session that the cutoff applies to, and will end matching sessions that this node learns of later.
// The cutoff is on the disk when Raise returns without an error. news is false if the table had the cutoff already.
//
// If the two clocks cannot be compared, sessions that were created before this node learned of the cutoff end.
func (t *Table) Raise(w Cutoff) (news bool, endings []Ending, err error) {
	return t.RaiseAndTell(w, func() {})
}

// RaiseAndTell is Raise, and calls tell for a new cutoff as soon as the sessions with live connections have ended. So
// the caller can tell other nodes before the remaining sessions end and before the disk has answered.
func (t *Table) RaiseAndTell(w Cutoff, tell func()) (news bool, endings []Ending, err error) {
	if err := w.check(); err != nil {
		return false, nil, err
	}
	defer t.forgetCutoffs()
	t.mu.Lock()
	now := t.cfg.Clock.Boot()
	w.Learned = now
	if w.kind() == kindMark { // there can be many, and the node that made one can make it again
		news = t.keepLocked(w)
		t.mu.Unlock()
		return news, nil, nil
	}
	m, news := t.putCutoffLocked(w, now)
	if m == nil {
		t.mu.Unlock()
		return false, nil, nil
	}
	w, unsaved := m.Cutoff, m.unsaved
	t.mu.Unlock()
	if news {
		to := w.target()
		inUse := t.endInUse(w.End, func(e *entry) bool {
			if e.identity == nil || !to.includes(&e.identity.Identity, e.SID) {
				return false
			}
			s := t.sessionLocked(e)
			return t.endsLocked(&w, &s)
		})
		tell()
		endings, err = t.EndAll(t.endedBy(&w), w.End)
		endings, err = append(inUse, endings...), errors.Join(err, t.Settle(inUse))
	}
	if unsaved { // also after an earlier call that failed or has not returned
		err = errors.Join(err, t.saveCutoff(w))
	}
	return news, endings, err
}

func (t *Table) saveCutoff(w Cutoff) error {
	if t.cfg.Cutoffs != nil {
		if err := t.cfg.Cutoffs.SaveCutoff(w); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.cutoffs.byScope[w.scope()] {
		if m.Cutoff == w {
			m.unsaved = false
		}
	}
	return nil
}

// Cutoffs returns all cutoffs, in no order. Those that arrive during the call may be missing.
func (t *Table) Cutoffs() []Cutoff {
	t.forgetCutoffs()
	t.mu.Lock()
	count := t.cutoffs.count
	t.mu.Unlock()
	all := make([]Cutoff, 0, count+scopesAtOnce)
	t.eachScope(func(_ cutoffScope, list []*storedCutoff) {
		for _, m := range list {
			w := m.Cutoff
			w.Learned = 0 // meaningless on other hosts
			all = append(all, w)
		}
	})
	return all
}

// CutoffsVersion returns a number that changes whenever the result of Cutoffs does. It is cheap.
func (t *Table) CutoffsVersion() uint64 {
	t.forgetCutoffs()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cutoffs.version
}

// RestoreCutoff adds a cutoff from the store. Call it before the sessions are restored.
func (t *Table) RestoreCutoff(w Cutoff) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.Learned == 0 {
		w.Learned = t.cfg.Clock.Boot()
	}
	if w.kind() == kindMark {
		t.noteIssuerLocked(w.mark())
	}
	m, _ := t.cutoffs.put(w)
	m.unsaved, t.cutoffs.sweep = false, 0
}

// cutoffForLocked returns a cutoff that ends the session, or false.
func (t *Table) cutoffForLocked(s *Session) (Cutoff, bool) {
	for w := range t.cutoffs.of(&s.Identity, s.SID) {
		if t.endsLocked(&w.Cutoff, s) {
			return w.Cutoff, true
		}
	}
	return Cutoff{}, false
}

// endsLocked reports whether a cutoff ends a session that it applies to.
func (t *Table) endsLocked(w *Cutoff, s *Session) bool {
	switch w.kind() {
	case kindLock:
		return t.inForceLocked(w) || s.evades(w) || t.bornBeforeLocked(s.Origin, s.Born, w)
	case kindMark:
		return s.evades(w)
	}
	return s.stale(w) || s.evades(w) || t.bornBeforeLocked(s.Origin, s.Born, w)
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
		at = w.Learned.Add(timingError)
	}
	return b < at
}
