// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"slices"
	"time"
)

// markRule notes the end of a person's session: see reauthenticate.go. Marks with different rules do not merge.
type markRule struct {
	after string // the kind of the end
	timed bool   // the provider had reported when it authenticated the person
}

func (markRule) check(w *Cutoff) error { return checkDated(w) }

func (r markRule) ends(_ *Table, w *Cutoff, s *Session) bool { return s.evades(w, r.timed) }

func (markRule) forgetAt(t *Table, w *Cutoff) Instant { return t.hourAfterLocked(w) }

// mergeMarks is mergeCutoffs for marks. The later end wins.
func mergeMarks(a, b Cutoff) Cutoff {
	out := a
	order := cmp.Or(a.End.At.Compare(b.End.At), cmp.Compare(a.Before, b.Before), compareEnds(&a.End, &b.End),
		cmp.Compare(a.Keep, b.Keep))
	if order < 0 {
		out = b
	}
	out.Fresh = max(a.Fresh, b.Fresh)
	return out
}

// sessionEnd returns the end of the sessions that a cutoff ends. A mark has names in the place of a message.
func (w *storedCutoff) sessionEnd() End {
	if is[markRule](w) {
		return End{Reason: ReasonKilled, Message: "it began after a kill, without a new authentication", At: w.End.At}
	}
	return w.End
}

// isPerson reports whether a provider can authenticate the user of a session again.
func (e *entry) isPerson() bool {
	return e.identity != nil && (e.Method == MethodBrowser || e.Method == MethodDevice ||
		e.Method == MethodToken && !e.identity.AuthTime.IsZero())
}

// markLocked notes the end of a session. The mark reaches the disk soon; after a crash, Restore makes it again.
func (t *Table) markLocked(e *entry, end *End) {
	after := end.Reason.after()
	if after == "" || end.At.IsZero() || !e.isPerson() {
		return
	}
	at := end.At
	if after == AfterTimeout { // a node that was down notices it late, and each node at another instant
		at = time.Unix(0, min(at.UnixNano(), e.deadline, t.cfg.Clock.Wall().UnixNano()))
		at = time.Unix(FreshFrom(at), 0)
	}
	i := &e.identity.Identity
	mark := meaning{markRule{after, !i.AuthTime.IsZero()}, userTarget(i), true}
	t.keepLocked(&storedCutoff{meaning: mark, Cutoff: mark.encode(Cutoff{
		Origin: e.origin(), Before: max(e.born+OriginTime(at.UnixNano()-e.created), 1),
		Keep: ReauthenticateFor, Fresh: FreshFrom(at), End: End{Reason: end.Reason, Message: encodeNames(i), At: at.UTC()},
	})})
}

// People returns the users who have a session, or had one lately, each once and with names only.
func (t *Table) People() []Identity {
	var list []Identity
	seen := map[[2]string]bool{}
	add := func(i Identity) {
		if key := [2]string{i.Issuer, i.Subject}; !seen[key] {
			seen[key] = true
			list = append(list, i.Names())
		}
	}
	t.each(func(e *entry) {
		if e.identity != nil {
			add(e.identity.Identity)
		}
	})
	t.forgetCutoffs()
	var marks []storedCutoff
	t.eachScope(func(_ cutoffScope, cutoffs []*storedCutoff) {
		for _, w := range cutoffs {
			if is[markRule](w) {
				marks = append(marks, *w)
			}
		}
	})
	slices.SortFunc(marks, func(a, b storedCutoff) int { return b.End.At.Compare(a.End.At) }) // the newest names win
	for i := range marks {
		add(marks[i].markedUser())
	}
	return list
}
