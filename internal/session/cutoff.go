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
	grants  map[*storedCutoff]bool // also revoked ones
	count   int
	sweep   Instant // when to delete old cutoffs next
	// version changes with what Table.Cutoffs returns.
	version uint64
}

const cutoffSweep = time.Second // the shortest time between two sweeps

// storedCutoff is a cutoff as it is stored and sent, with its meaning. A merge never changes the meaning.
type storedCutoff struct {
	Cutoff
	meaning
	unsaved bool // it may not be on the disk yet
}

// rule is a kind of cutoff. Methods that get a table need its lock held.
type rule interface {
	// check returns an error if the fields of w do not fit the kind.
	check(w *Cutoff) error
	// ends reports whether w ends a session that belongs to its target.
	ends(t *Table, w *Cutoff, s *Session) bool
	// forgetAt returns when w is deleted.
	forgetAt(t *Table, w *Cutoff) Instant
}

// is reports whether a cutoff is of the kind R.
func is[R rule](w *storedCutoff) bool {
	_, ok := w.rule.(R)
	return ok
}

// putLocked adds w itself, or merges it with the stored cutoff. It returns the stored cutoff, and whether that is new
// or changed.
func (t *Table) putLocked(w *storedCutoff) (now *storedCutoff, news bool) {
	c, scope := &t.cutoffs, w.scope()
	for _, old := range c.byScope[scope] {
		if !old.mergesWith(&w.Cutoff) {
			continue
		}
		merge := mergeCutoffs
		if w.isNote() {
			merge = mergeMarks
		}
		before := *old
		old.Cutoff = merge(old.Cutoff, w.Cutoff)
		if old.Cutoff == before.Cutoff {
			return old, false
		}
		t.learnNamesLocked(old)
		t.forgetNamesLocked(&before)
		old.unsaved = true
		c.version++
		return old, true
	}
	w.unsaved = true
	c.byScope[scope] = append(c.byScope[scope], w)
	if is[lockRule](w) {
		c.locks[w] = true
		c.owned.add(w)
	}
	if is[grantRule](w) {
		c.grants[w] = true
	}
	t.learnNamesLocked(w)
	c.count++
	c.version++
	return w, true
}

// isNote reports whether a cutoff is of a kind that a table can make by itself.
func (w *storedCutoff) isNote() bool {
	return is[markRule](w) || is[namesRule](w) || is[extensionRule](w)
}

func (w *Cutoff) mergesWith(o *Cutoff) bool {
	return w.Issuer == o.Issuer && w.Subject == o.Subject && w.SID == o.SID && w.Origin == o.Origin &&
		(w.Fresh != 0) == (o.Fresh != 0)
}

// putCutoffLocked is putLocked for a cutoff that may be too old: the node that sent it has not deleted it yet. It returns
// nil for that.
func (t *Table) putCutoffLocked(w *storedCutoff) (stored *storedCutoff, news bool) {
	now := t.cfg.Clock.Boot()
	w.Learned = now
	forget := w.rule.forgetAt(t, &w.Cutoff)
	if forget <= now {
		return nil, false
	}
	switch r := w.rule.(type) {
	case markRule:
		t.noteIssuerLocked(w.to.issuer, r)
	case unlockRule:
		forget = now // its lock is deleted earlier now
	}
	t.cutoffs.sweep = min(t.cutoffs.sweep, max(forget, now.Add(cutoffSweep)))
	if stored, news = t.putLocked(w); news {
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
	if until := max(a.keptUntil(), b.keptUntil()); until > out.keptUntil() {
		if out.Keep = time.Duration(until - out.Before); out.Keep >= MaxLifetime {
			out.Keep = 0 // which means MaxLifetime
		}
	}
	return out
}

// compareCutoffs orders two cutoffs of one scope and origin by their time. Before alone is not enough: the boots of a
// node without a cluster share one origin, and its clock starts again at each.
func compareCutoffs(a, b *Cutoff) int {
	if a.Origin == (Origin{}) && a.Learned != 0 && b.Learned != 0 { // the store converts Learned to this boot
		return cmp.Compare(min(Instant(a.Before), a.Learned), min(Instant(b.Before), b.Learned))
	}
	return cmp.Compare(a.Before, b.Before)
}

func (w *Cutoff) keptUntil() OriginTime { return w.Before + OriginTime(cmp.Or(w.Keep, MaxLifetime)) }

// check returns an error if a cutoff is invalid.
func (w *storedCutoff) check() (err error) {
	switch {
	case w.Before <= 0 || w.Fresh < 0 || w.Keep < 0 || w.Keep > MaxLifetime:
		err = errors.New("a time is out of range")
	case w.End.Reason == "":
		err = errors.New("it has no reason")
	default:
		err = w.rule.check(&w.Cutoff)
	}
	if err != nil {
		return fmt.Errorf("cutoff of %q (session %q at %q) before %d: invalid: %w",
			w.Subject, w.SID, w.Issuer, w.Before, err)
	}
	return nil
}

// checkDated is the check of the kinds that last by the wall clock.
func checkDated(w *Cutoff) error {
	switch {
	case w.End.At.IsZero():
		return errors.New("it has no date")
	case w.Subject == "" || w.SID != "":
		return errors.New("it needs a subject and can't have a provider session")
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
	m, _ := t.putLocked(decodeCutoff(w))
	if mark, ok := m.rule.(markRule); ok {
		t.noteIssuerLocked(m.to.issuer, mark)
	}
	m.unsaved, t.cutoffs.sweep = false, 0
}

// cutoffForLocked returns a cutoff that ends the session, or false. The cutoff is guarded by Table.mu.
func (t *Table) cutoffForLocked(s *Session) (*storedCutoff, bool) {
	for w := range t.cutoffsOfLocked(&s.Identity, s.SID) {
		if w.rule.ends(t, &w.Cutoff, s) {
			return w, true
		}
	}
	return nil, false
}
