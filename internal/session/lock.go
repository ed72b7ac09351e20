// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"runtime"
	"slices"
	"strings"
	"time"
)

// A lock is a set of cutoffs with one ID: one for the name or the group, and one for each user who was found to have
// the name, so that a rename does not help. An unlock is a cutoff with the same ID. Neither is ever changed, so the
// order in which they arrive does not matter.

// Lock ends all sessions of a user or of a group, and refuses new ones.
type Lock struct {
	ID    string
	Name  string // see Identity.HasName
	Group string
	// Issuer limits Name to the users of one issuer. Empty: all issuers.
	Issuer string
	// Users are locked under whatever name they come. They have only Issuer and Subject.
	Users []Identity
	End   End           // who made the lock, why and when
	For   time.Duration // from End.At, less than MaxLifetime; zero: until it is lifted

	except exceptions
}

// Spare keeps Name from applying to some people, who have had it before.
func (l *Lock) Spare(people []Identity) { l.except = exceptionsFor(people...) }

// Cutoffs returns the cutoffs to raise for a lock that begins now.
func (l *Lock) Cutoffs(origin Origin, now Instant) []Cutoff {
	var targets []target
	if l.Name != "" {
		targets = append(targets, target{issuer: l.Issuer, name: l.Name, except: l.except})
	}
	if l.Group != "" {
		targets = append(targets, target{group: l.Group})
	}
	for i := range l.Users {
		targets = append(targets, userTarget(&l.Users[i]))
	}
	// With Fresh, older nodes take it without a clock.
	w := Cutoff{Origin: origin, Before: OriginTime(now), Keep: l.For, End: l.End, Fresh: FreshFrom(l.End.At)}
	list := make([]Cutoff, len(targets))
	for i, to := range targets {
		list[i] = meaning{rule: lockRule{id: l.ID}, to: to}.encode(w)
	}
	return list
}

// Unlock returns the cutoff to raise to lift a lock. end says who lifts it, why and when.
func (l *Lock) Unlock(origin Origin, now Instant, end End) Cutoff {
	unlock := meaning{unlockRule{l.ID}, target{subject: l.ID}, true}
	return unlock.encode(Cutoff{Origin: origin, Before: OriginTime(now), End: end, Fresh: FreshFrom(end.At)})
}

// LockedError means that a lock refuses a session.
type LockedError struct {
	End   End
	Until time.Time // zero: until the lock is lifted
}

func (e *LockedError) Error() string {
	if strings.HasPrefix(e.End.By, "scim/") {
		return "your account was deactivated in the user directory"
	}
	text := "an administrator locked you out"
	if !e.Until.IsZero() {
		text += " until " + e.Until.UTC().Format("2006-01-02 15:04 MST")
	}
	if e.End.Message != "" {
		text += fmt.Sprintf(": %q", e.End.Message)
	}
	return text
}

// lockRule ends and refuses all sessions of its target.
type lockRule struct {
	id      string
	owner   string // see Lock.Owner
	byClaim bool   // its target is a name or a group
}

func (lockRule) check(w *Cutoff) error { return checkDated(w) }

func (r lockRule) ends(t *Table, w *Cutoff, s *Session) bool {
	if r.inForce(t, w) {
		return true
	}
	if r.mayHaveMissed(t, w, s) {
		return false
	}
	return s.evades(w, false) || t.bornBeforeLocked(s.Origin, s.Born, w)
}

// forgetAt keeps a lock after its end, because it still makes its users authenticate again.
func (r lockRule) forgetAt(t *Table, w *Cutoff) Instant {
	end, _ := r.endedAt(t, w)
	if end.IsZero() {
		return t.cfg.Clock.Boot().Add(MaxLifetime) // look again then
	}
	return t.instantLocked(end.Add(ReauthenticateFor))
}

func (w *Cutoff) lockExpiry() time.Time {
	if w.Keep == 0 {
		return time.Time{}
	}
	return w.End.At.Add(w.Keep)
}

// endedAt returns when a lock has ended. It returns false for a lock that is in force.
func (r lockRule) endedAt(t *Table, w *Cutoff) (time.Time, bool) {
	if unlocks := t.cutoffs.byScope[unlockScope(r.id)]; len(unlocks) > 0 {
		return unlocks[0].End.At, true
	}
	expiry := w.lockExpiry()
	return expiry, !expiry.IsZero() && !t.cfg.Clock.Wall().Before(expiry)
}

// unlockRule lifts the lock with its ID.
type unlockRule struct{ id string }

func (unlockRule) check(w *Cutoff) error { return checkDated(w) }

func (unlockRule) ends(*Table, *Cutoff, *Session) bool { return false }

func (unlockRule) forgetAt(t *Table, w *Cutoff) Instant { return t.hourAfterLocked(w) }

// lock returns the rule of a lock's cutoff, and the zero value for other kinds.
func (w *storedCutoff) lock() lockRule {
	r, _ := w.rule.(lockRule)
	return r
}

// inForceLocked reports whether a cutoff belongs to a lock that is in force.
func (t *Table) inForceLocked(w *storedCutoff) bool {
	if !is[lockRule](w) {
		return false
	}
	_, ended := w.lock().endedAt(t, &w.Cutoff)
	return !ended
}

// pinLocksLocked adds a user to the locks on one of the user's names.
func (t *Table) pinLocksLocked(i *Identity) {
	for _, w := range slices.Collect(t.cutoffs.of(i, "")) {
		if t.inForceLocked(w) {
			t.pinLocked(w, i)
		}
	}
}

// CheckLocks returns a *LockedError if a lock applies to a user.
func (t *Table) CheckLocks(user Identity) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkLocksLocked(&user)
}

func (t *Table) checkLocksLocked(user *Identity) error {
	named := *user
	if p := t.personLocked(user.Issuer, user.Subject); p != nil && len(t.cutoffs.locks) > 0 {
		known := p.identity() // a sign-in without names loses none
		named.Email = cmp.Or(user.Email, known.Email)
		named.UserName, named.UPN = cmp.Or(user.UserName, known.UserName), cmp.Or(user.UPN, known.UPN)
	}
	t.noteGroupsLocked(user)

	w, locked := t.lockForLocked(&named)
	if !locked {
		return nil
	}
	t.pinLocksLocked(user)
	return &LockedError{End: w.End, Until: w.lockExpiry()}
}

// lockForLocked returns a lock in force that applies to a user, or false.
func (t *Table) lockForLocked(user *Identity) (Cutoff, bool) {
	if len(t.cutoffs.locks) > 0 {
		for w := range t.cutoffs.of(user, "") {
			if t.inForceLocked(w) || t.holdsAsMemberLocked(w, user) {
				return w.Cutoff, true
			}
		}
	}
	return Cutoff{}, false
}

// Locks returns the locks in force, oldest first.
func (t *Table) Locks() []Lock { return t.locksAmong(maps.Keys(t.cutoffs.locks)) }

// locksAmong returns the locks in force that some cutoffs make up, oldest first. It reads them with the lock held.
func (t *Table) locksAmong(cutoffs iter.Seq[*storedCutoff]) []Lock {
	byID := map[string]*Lock{}
	t.mu.Lock()
	n := 0
	for w := range cutoffs {
		if t.inForceLocked(w) {
			id := w.lock().id
			if byID[id] == nil {
				byID[id] = &Lock{ID: id}
			}
			byID[id].add(w)
		}
		if n++; n%scopesAtOnce == 0 { // a directory can have many locks, and kills must not wait
			t.mu.Unlock()
			runtime.Gosched()
			t.mu.Lock()
		}
	}
	t.mu.Unlock()
	list := make([]Lock, 0, len(byID))
	for _, l := range byID {
		slices.SortFunc(l.Users, comparePeople)
		l.Users = slices.CompactFunc(l.Users, equalIdentity) // several nodes can raise the same lock
		list = append(list, *l)
	}
	slices.SortFunc(list, func(a, b Lock) int { return cmp.Or(a.End.At.Compare(b.End.At), cmp.Compare(a.ID, b.ID)) })
	return list
}

// add adds what one of its cutoffs says to a lock.
func (l *Lock) add(w *storedCutoff) {
	to := &w.to
	l.End, l.For, l.Group = w.End, w.Keep, cmp.Or(l.Group, to.group)
	if to.name != "" {
		l.Name, l.Issuer, l.except = to.name, to.issuer, to.except
	}
	if to.subject != "" {
		l.Users = append(l.Users, Identity{Issuer: to.issuer, Subject: to.subject})
	}
}
