// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"iter"
	"slices"
)

// Raise ends every session that the cutoff applies to, and will end matching sessions that this node learns of later.
// The cutoff is on the disk when Raise returns without an error. news is false if the table had the cutoff already.
//
// If the two clocks cannot be compared, sessions that were created before this node learned of the cutoff end.
func (t *Table) Raise(w Cutoff) (news bool, endings []Ending, err error) {
	return t.RaiseAndTell(w, func() {})
}

// RaiseAndTell is Raise, and calls tell as soon as the sessions with live connections have ended. So
// the caller can tell other nodes before the remaining sessions end and before the disk has answered.
func (t *Table) RaiseAndTell(w Cutoff, tell func()) (news bool, endings []Ending, err error) {
	news, err = t.RaiseInParts(w, tell, func(part []Ending) { endings = append(endings, part...) })
	return news, endings, err
}

// RaiseInParts is RaiseAndTell without the list, which takes 50 MB for 100,000 sessions. It gives the ended sessions to
// use, which must not keep its argument.
func (t *Table) RaiseInParts(w Cutoff, tell func(), use func([]Ending)) (news bool, err error) {
	decoded := decodeCutoff(w)
	if err := decoded.check(); err != nil {
		return false, err
	}
	defer t.forgetCutoffs()
	t.mu.Lock()
	// There can be many of these, and the node that made one can make it again.
	if is[markRule](decoded) || is[namesRule](decoded) || is[memberRule](decoded) {
		news = t.keepLocked(decoded)
		t.mu.Unlock()
		return news, nil
	}
	stored, news := t.putCutoffLocked(decoded)
	if stored == nil {
		t.mu.Unlock()
		return false, nil
	}
	raised := *stored
	t.mu.Unlock()
	if !raised.unsaved {
		return false, nil
	}
	// Without news, an earlier call has failed or has not returned, or the table has pinned the same cutoff.
	var ended []ID
	t.apply(&raised, tell, func(part []Ending) {
		ended = appendIDs(ended, part)
		use(part)
	})
	err = t.settleIDs(ended)
	return news, errors.Join(err, t.saveCutoff(stored, raised.Cutoff))
}

// apply ends the sessions of a cutoff, and calls tell after those with connections. The caller must settle those that
// use gets.
func (t *Table) apply(w *storedCutoff, tell func(), use func([]Ending)) {
	if w.scope().grants {
		tell()
		t.grantsChanged(Identity{Issuer: w.to.issuer, Subject: w.to.subject})
		return
	}

	ends := func(e *entry) bool { return t.endsLocked(w, e) }
	inUse := t.endInUse(w.End, w.to, ends)
	tell()
	if !w.to.namesPeople() {
		use(inUse)

		end := w.End
		if end.At.IsZero() { // all parts belong to one order
			end.At = t.cfg.Clock.Wall()
		}

		var part []Ending
		for ids := range slices.Chunk(t.scan(w), partSize) {
			part = t.endByID(part[:0], ids, end)
			use(part)
		}
		if is[lockRule](w) && w.to.group != "" {
			t.noteMembers(w)
			use(t.applyBacklog())
		}
		return
	}
	endings := append(inUse, t.endMatching(w.End, func() iter.Seq[*entry] { return t.candidatesLocked(w.to) }, ends)...)
	for i := range endings {
		t.mu.Lock()
		t.pinLocked(w, &endings[i].Session.Identity)
		t.mu.Unlock()
	}
	use(append(endings, t.applyBacklog()...))
}

// endsLocked reports whether a cutoff ends a session.
func (t *Table) endsLocked(w *storedCutoff, e *entry) bool {
	if e.identity == nil || !w.to.includes(&e.identity.Identity, e.SID) {
		return false
	}
	s := t.sessionLocked(e)
	return w.rule.ends(t, &w.Cutoff, &s)
}

// saveCutoff writes w, a copy of a stored cutoff, to the disk.
func (t *Table) saveCutoff(stored *storedCutoff, w Cutoff) error {
	if t.cfg.Cutoffs != nil {
		if err := t.cfg.Cutoffs.SaveCutoff(w); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if stored.Cutoff == w {
		stored.unsaved = false
	}
	return nil
}

// keepLocked adds a cutoff for a person, without waiting for its ends or for the disk.
func (t *Table) keepLocked(w *storedCutoff) (news bool) {
	m, news := t.putCutoffLocked(w)
	if !news {
		return false
	}
	if store, ok := t.cfg.Cutoffs.(interface{ SaveCutoffSoon(Cutoff) }); ok {
		store.SaveCutoffSoon(m.Cutoff)
	}
	if !w.hasNames() || w.End.Reason.after() == AfterKill {
		t.applySoonLocked(m)
	}
	return true
}

// pinLocked extends a cutoff for a name to a person who has come with that name. The node that raised the cutoff may
// not have known the person, whose other sessions can lack the name.
func (t *Table) pinLocked(w *storedCutoff, user *Identity) {
	switch {
	case w.to.name == "" && w.to.email == "":
	case is[lockRule](w):
		t.keepLocked(decodeCutoff(meaning{w.rule, userTarget(user), false}.encode(w.Cutoff)))
	case w.to.name != user.Subject && user.Issuer != "":
		person := userTarget(user)
		person.sid = w.to.sid // otherwise, a cutoff for unnamed sessions would also terminate the named ones
		t.keepLocked(meaning{w.rule, person, true}.with(w.Cutoff))
	}
}
