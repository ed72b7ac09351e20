// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"slices"
)

// extensionRule ends all extensions of a session. One node can end a session while another extends it. The first node
// that learns of both makes this cutoff.
type extensionRule struct{ of ID }

func (extensionRule) check(w *Cutoff) error { return checkDated(w) }

func (r extensionRule) ends(t *Table, _ *Cutoff, s *Session) bool {
	if e := t.byID[r.of]; e != nil && !e.key.IsZero() && e.key != s.Key {
		return false
	}
	// Nodes on both sides of a partition can extend one session. The results have the same first predecessor.
	ended, line := t.predecessorsLocked(r.of, maxTakeovers), t.predecessorsLocked(s.Supersedes, maxTakeovers)
	return slices.Contains(line, r.of) || len(ended) > 0 && slices.Contains(line, ended[len(ended)-1])
}

func (extensionRule) forgetAt(t *Table, w *Cutoff) Instant { return t.hourAfterLocked(w) }

// coversExtensions reports whether an end, which may be nil, is meant for a session with all its extensions. Other ends
// depend on what an extension renews: the deadline, the claims, or the session at the provider.
func (e *End) coversExtensions() bool {
	return e != nil && slices.Contains([]Reason{ReasonKilled, ReasonMaintenance, ReasonLogout}, e.Reason) && !e.At.IsZero()
}

// predecessorsLocked returns an ID and those of the sessions before it, as far as the table has them.
func (t *Table) predecessorsLocked(id ID, limit int) (list []ID) {
	for !id.IsZero() && len(list) < limit {
		list = append(list, id)
		e := t.byID[id]
		if e == nil {
			break
		}
		id = e.Supersedes
	}
	return list
}

// extensionsCutoff returns the cutoff for an end of a session, or nil if that end does not cover extensions.
func extensionsCutoff(e *entry, user *Identity, end *End) *storedCutoff {
	if !end.coversExtensions() || user.Subject == "" || e.Method == MethodDrill { // nobody extends a drill
		return nil
	}
	m := meaning{extensionRule{e.id}, userTarget(user), true}
	return m.with(Cutoff{Origin: e.origin(), Before: max(e.ends, 1), Keep: ReauthenticateFor,
		Fresh: FreshFrom(end.At), End: *end})
}

// endExtensionsLocked applies an end of a session that was extended.
func (t *Table) endExtensionsLocked(e *entry, user *Identity, end *End) {
	if w := extensionsCutoff(e, user, end); w != nil {
		t.keepLocked(w)
	}
}

// compareEndsLocked looks at the ends that two nodes have for a session. A merge keeps only one of them.
func (t *Table) compareEndsLocked(e *entry, user *Identity, a, b *End) {
	if a != nil && a.Reason == ReasonSuperseded {
		t.endExtensionsLocked(e, user, b)
	} else if b != nil && b.Reason == ReasonSuperseded {
		t.endExtensionsLocked(e, user, a)
	}
}

// checkSuccessorLocked is for an ended session. Its successor can be here already, because records come in any order.
func (t *Table) checkSuccessorLocked(e *entry) {
	if next := t.supersededBy[e.id]; next != nil && next.identity != nil {
		t.endExtensionsLocked(e, &next.identity.Identity, e.ended)
	}
}

// linkLocked is for a session that has just arrived. It may link a later one to an ended one.
func (t *Table) linkLocked(e *entry) {
	next := t.supersededBy[e.id]
	if next == nil || next.identity == nil {
		return
	}
	s := t.sessionLocked(next)
	for w := range t.cutoffs.of(&s.Identity, "") {
		if is[extensionRule](w) && w.rule.ends(t, &w.Cutoff, &s) {
			t.applySoonLocked(w)
		}
	}
}

// endAgain applies a kill or a logout to a session that has ended already. A node that is cut off may have extended it
// before a timeout here, or may have missed the first order. A repeated order keeps the time of the first one, so an
// old key or cookie cannot make its user authenticate again and again.
func (t *Table) endAgain(id ID, end *End) {
	t.mu.Lock()
	e := t.latestWithUserLocked(id)
	if e == nil || e.ended == nil {
		t.mu.Unlock()
		return
	}

	first := e.ended
	if w := t.keptExtensionsCutoffLocked(e); w != nil {
		w.unsaved = true // so Raise tells the other nodes again
		first = &w.End
	}

	endsMore := first.Reason == ReasonMaintenance && end.IsKill() // the processes
	if !first.coversExtensions() || endsMore {
		t.endExtensionsLocked(e, &e.identity.Identity, end)
	}
	t.mu.Unlock()
	t.changed(e.id)
}

// latestWithUserLocked is latestLocked for an ID. It returns nil for an unknown session, and for a tombstone.
func (t *Table) latestWithUserLocked(id ID) *entry {
	if e := t.byID[id]; e != nil && e.identity != nil {
		return t.latestLocked(e)
	}
	return nil
}

// keptExtensionsCutoffLocked returns the table's cutoff for the extensions of a session, or nil. That of maintenance
// is the last choice.
func (t *Table) keptExtensionsCutoffLocked(e *entry) (kept *storedCutoff) {
	for w := range t.cutoffs.of(&e.identity.Identity, "") {
		if w.rule == (extensionRule{e.id}) && (kept == nil || kept.End.Reason == ReasonMaintenance) {
			kept = w
		}
	}
	return kept
}

// ExtensionsCutoff returns the cutoff that ends all extensions of a session, after a kill or a logout. Raise it on all
// nodes if one may miss that order: when it is back, the session may be past its deadline, and nodes exchange no such
// records.
func (t *Table) ExtensionsCutoff(id ID) (w Cutoff, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.latestWithUserLocked(id)
	if e == nil {
		return w, false
	}
	found := cmp.Or(t.keptExtensionsCutoffLocked(e), extensionsCutoff(e, &e.identity.Identity, e.ended))
	if found == nil {
		return w, false
	}
	w = found.Cutoff
	w.Learned = 0 // meaningless on other hosts
	return w, true
}
