// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/sha256"
	"encoding/hex"
	"time"
)

// namesRule notes that a person had some names at End.At. It ends nothing. The table makes such a note when a session
// is renamed or deleted, so that its names are known for ReauthenticateFor beyond its end.
type namesRule struct {
	hash string // of the names; notes of different names do not merge
}

// maxNotedNames is how many names of a person the table keeps beyond the sessions that had them.
const maxNotedNames = 64

func (namesRule) check(w *Cutoff) error { return checkDated(w) }

func (namesRule) ends(*Table, *Cutoff, *Session) bool { return false }

func (namesRule) forgetAt(t *Table, w *Cutoff) Instant { return t.hourAfterLocked(w) }

// noteNamesLocked notes the names of a session, as of a time by its own clock.
func (t *Table) noteNamesLocked(e *entry, seen OriginTime) {
	if e.identity == nil || e.identity.namesByKind() == [nameKinds]string{} {
		return
	}
	if len(e.identity.person.names) > maxNotedNames {
		return
	}
	names, at := encodeNames(&e.identity.Identity), time.Unix(0, e.created+int64(seen-e.born)).UTC()
	last := time.Unix(0, e.deadline)
	if e.ended != nil && e.ended.At.Before(last) {
		last = e.ended.At
	}
	sum := sha256.Sum256([]byte(names))
	note := meaning{namesRule{hex.EncodeToString(sum[:8])}, userTarget(&e.identity.Identity), true}
	t.keepLocked(note.with(Cutoff{Origin: e.origin(), Before: max(seen, 1), Fresh: FreshFrom(at),
		Keep: min(max(last.Sub(at), 0)+ReauthenticateFor, MaxLifetime),
		End:  End{Reason: "named", Message: names, At: at}}))
}

// hasNames reports whether a cutoff refers to a person and to names.
func (w *storedCutoff) hasNames() bool {
	return is[namesRule](w) || is[markRule](w) && w.to.subject != ""
}

// learnNamesLocked adds the person and the names of a cutoff to the index.
func (t *Table) learnNamesLocked(w *storedCutoff) {
	if !w.hasNames() {
		return
	}
	user, seen := w.markedUser(), w.End.At
	if is[markRule](w) { // it has the time of an end, and the names may be as old as any session
		seen = seen.Add(-MaxLifetime)
	}
	t.referLocked(&user, seen.UnixNano())
}

// forgetNamesLocked undoes learnNamesLocked.
func (t *Table) forgetNamesLocked(w *storedCutoff) {
	if w.hasNames() {
		t.releaseLocked(new(w.markedUser()))
	}
}
