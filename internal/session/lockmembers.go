// SPDX-License-Identifier: Apache-2.0

package session

import (
	"runtime"
	"slices"
)

// A user can remove the request for groups from the sign-in link. So a lock on a group also holds the people who are
// known to be its members, whenever they come without any group. A list of groups that lacks it releases them.

// memberRule notes that a person is in the group of a lock, or has left it. Its cutoff is a copy of the lock's, and
// Fresh says which of a person's two notes is the later one.
type memberRule struct {
	lockRule
	left bool
}

func (r memberRule) ends(t *Table, w *Cutoff, s *Session) bool {
	return !r.left && len(s.Identity.Groups) == 0 && r.inForce(t, w) && t.membershipLocked(r.id, &s.Identity).holds()
}

// membership has the times of a person's notes for one lock. Zero means none.
type membership struct{ joined, left int64 }

func (m membership) holds() bool { return m.joined > m.left }

func (t *Table) membershipLocked(lock string, user *Identity) (m membership) {
	for _, w := range t.cutoffs.byScope[cutoffScope{issuer: user.Issuer, subject: user.Subject}] {
		switch r, isNote := w.rule.(memberRule); {
		case !isNote || r.id != lock:
		case r.left:
			m.left = max(m.left, w.Fresh)
		default:
			m.joined = max(m.joined, w.Fresh)
		}
	}
	return m
}

// holdsAsMemberLocked reports whether a cutoff keeps out a user as a known member of a locked group.
func (t *Table) holdsAsMemberLocked(w *storedCutoff, user *Identity) bool {
	return is[memberRule](w) && w.rule.ends(t, &w.Cutoff, &Session{Identity: *user})
}

// noteGroupsLocked brings a user's notes up to date with what the provider just reported.
func (t *Table) noteGroupsLocked(user *Identity) {
	if len(user.Groups) == 0 {
		return
	}

	for _, w := range t.cutoffs.byScope[cutoffScope{}] {
		if w.to.group == "" || !t.inForceLocked(w) {
			continue
		}
		m := t.membershipLocked(w.lock().id, user)
		if isMember := user.HasGroupNamed(w.to.group); isMember != m.holds() {
			t.noteMemberLocked(w, user, !isMember, max(m.joined+1, m.left+1, FreshFrom(t.cfg.Clock.Wall())))
		}
	}
}

func (t *Table) noteMemberLocked(lock *storedCutoff, user *Identity, left bool, at int64) {
	note := lock.Cutoff
	note.Fresh = at
	t.keepLocked(meaning{memberRule{lockRule{id: lock.lock().id}, left}, userTarget(user), true}.with(note))
}

// noteMembers notes the known members of a lock's group. All nodes make the same notes.
func (t *Table) noteMembers(lock *storedCutoff) {
	t.eachMember(lock.to.group, func(user *Identity) { t.noteMemberLocked(lock, user, false, lock.Fresh) })
}

// MembersOf returns the issuers and subjects of a group's known members, whether or not they're signed in. The table
// knows them from their sessions, and for longer from the notes of a lock on the group. It looks at all people.
func (t *Table) MembersOf(group string) (members []Identity) {
	t.eachMember(group, func(user *Identity) {
		members = append(members, Identity{Issuer: user.Issuer, Subject: user.Subject})
	})

	t.eachScope(func(scope cutoffScope, list []*storedCutoff) {
		user := Identity{Issuer: scope.issuer, Subject: scope.subject}
		for _, w := range list {
			note, isNote := w.rule.(memberRule)
			if isNote && t.holdsAsMemberLocked(w, &user) && t.locksGroupLocked(note.id, group) {
				members = append(members, user)
			}
		}
	})

	slices.SortFunc(members, comparePeople)
	return slices.CompactFunc(members, equalIdentity)
}

// locksGroupLocked reports whether the lock with an ID is on a group.
func (t *Table) locksGroupLocked(id, group string) bool {
	return slices.ContainsFunc(t.cutoffs.byScope[cutoffScope{}], func(w *storedCutoff) bool {
		return w.lock().id == id && TrimName(w.to.group) == TrimName(group)
	})
}

// eachMember calls visit, with the lock held, for the people whose newest session with groups has a group, even if that
// session has ended.
func (t *Table) eachMember(group string, visit func(*Identity)) {
	t.mu.Lock()
	defer t.mu.Unlock()

	visited := 0
	for _, people := range t.people {
		for _, p := range people.bySubject {
			var newest *entry
			for e := range entriesOf(p) {
				if len(e.identity.Groups) > 0 && (newest == nil || e.created > newest.created) {
					newest = e
				}
			}
			if newest != nil && newest.identity.HasGroupNamed(group) {
				visit(&newest.identity.Identity)
			}

			visited++
			if visited%scopesAtOnce == 0 { // kills must not wait
				t.mu.Unlock()
				runtime.Gosched()
				t.mu.Lock()
			}
		}
	}
}

// noteMembersOfStoredLocks covers the locks that were stored without their notes.
func (t *Table) noteMembersOfStoredLocks() {
	t.mu.Lock()
	locks := slices.DeleteFunc(slices.Clone(t.cutoffs.byScope[cutoffScope{}]), func(w *storedCutoff) bool {
		return w.to.group == "" || !t.inForceLocked(w)
	})
	t.mu.Unlock()

	for _, lock := range locks {
		t.noteMembers(lock)
	}
}
