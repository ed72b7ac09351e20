// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"time"
)

// markRule notes the end of a person's session: see reauthenticate.go. Marks with different rules do not merge.
type markRule struct {
	after string // the kind of the end
	timed bool   // the provider had reported when it authenticated the person
}

// These marks count as kills, and say nothing about a person's sign-ins.
var (
	machineMark = markRule{after: "machine"} // a machine's session was killed
	restoreMark = markRule{after: "restore"} // for everybody: see Table.RequireAuthentication
)

func (r markRule) ofPerson() bool { return r != machineMark && r != restoreMark }

func (markRule) check(w *Cutoff) error { return checkDated(w) }

func (r markRule) ends(t *Table, w *Cutoff, s *Session) bool {
	if r == restoreMark && s.Origin != t.self {
		return false
	}
	return s.evades(w, r.timed)
}

func (markRule) forgetAt(t *Table, w *Cutoff) Instant { return t.hourAfterLocked(w) }

// mergeMarks is mergeCutoffs for marks and other notes. The later end wins.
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
		const why = "it started after a kill, without reauthentication"
		end := End{Reason: ReasonKilled, By: w.End.By, Message: why, At: w.End.At}
		if w.End.Reason == ReasonMaintenance {
			end.Reason = ReasonMaintenance
		}
		return end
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
	ofMachine := e.identity != nil && e.Method == MethodToken && !e.isPerson() && after == AfterKill
	if after == "" || end.At.IsZero() || !e.isPerson() && !ofMachine {
		return
	}
	at := end.At
	if after == AfterTimeout { // a node that was down notices it late, and each node at another instant
		at = time.Unix(0, min(at.UnixNano(), e.deadline, t.cfg.Clock.Wall().UnixNano()))
		at = time.Unix(FreshFrom(at), 0)
	}
	i := &e.identity.Identity
	mark := meaning{markRule{after, !i.AuthTime.IsZero()}, userTarget(i), true}
	if ofMachine {
		mark.rule = machineMark
	}
	noted := End{Reason: end.Reason, Message: encodeNames(i), At: at.UTC()}
	if end.isPrecaution() {
		noted.By = end.By // for IsKill
	}
	t.keepLocked(mark.with(Cutoff{
		Origin: e.origin(), Before: max(e.born+OriginTime(at.UnixNano()-e.created), 1),
		Keep: ReauthenticateFor, Fresh: FreshFrom(at), End: noted,
	}))
}

// RequireAuthentication makes the next sign-in of everybody count as one after a kill. It ends no session. Call it
// when kills may have been lost. Without an error, it is on the disk.
func (t *Table) RequireAuthentication() error {
	now := t.cfg.Clock.Wall()
	t.mu.Lock()
	stored, _ := t.putCutoffLocked(meaning{rule: restoreMark}.with(Cutoff{Origin: t.self, Keep: ReauthenticateFor,
		Before: OriginTime(t.cfg.Clock.Boot()), Fresh: FreshFrom(now), End: End{Reason: ReasonKilled, By: ByRestore, At: now}}))
	w := stored.Cutoff
	t.mu.Unlock()
	return t.saveCutoff(stored, w)
}
