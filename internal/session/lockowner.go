// SPDX-License-Identifier: Apache-2.0

package session

import "slices"

// Owner returns the owner of a lock, or "" for a lock of an operator. A program gives its locks IDs of the form
// CLIENT.KEY.RANDOM, and finds them again by CLIENT.KEY, their owner.
func (l *Lock) Owner() string { return ownerOf(l.ID) }

// ownedLocks indexes the cutoffs of locks with an owner, also of lifted ones. The zero value is ready.
type ownedLocks struct {
	byOwner  map[string][]*storedCutoff
	byClient map[string]int
}

func (o *ownedLocks) add(w *storedCutoff) {
	owner := w.lock().owner
	if owner == "" {
		return
	}
	if o.byOwner == nil {
		o.byOwner, o.byClient = map[string][]*storedCutoff{}, map[string]int{}
	}
	o.byOwner[owner] = append(o.byOwner[owner], w)
	o.byClient[clientOf(owner)]++
}

func (o *ownedLocks) remove(w *storedCutoff) {
	owner := w.lock().owner
	i := slices.Index(o.byOwner[owner], w)
	if i < 0 {
		return
	}
	if o.byOwner[owner] = slices.Delete(o.byOwner[owner], i, i+1); len(o.byOwner[owner]) == 0 {
		delete(o.byOwner, owner)
	}
	if o.byClient[clientOf(owner)]--; o.byClient[clientOf(owner)] == 0 {
		delete(o.byClient, clientOf(owner))
	}
}

// LocksOf returns an owner's locks in force, oldest first. load is the number of cutoffs in all locks of the owner's
// client, which includes locks that were lifted within ReauthenticateFor.
func (t *Table) LocksOf(owner string) (locks []Lock, load int) {
	t.mu.Lock()
	cutoffs, load := slices.Clone(t.cutoffs.owned.byOwner[owner]), t.cutoffs.owned.byClient[clientOf(owner)]
	t.mu.Unlock()
	return t.locksAmong(slices.Values(cutoffs)), load
}

// LockOwners returns the owners of the locks in force that apply to a user.
func (t *Table) LockOwners(user Identity) (owners []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for w := range t.cutoffs.of(&user, "") {
		if owner := w.lock().owner; t.inForceLocked(w) && owner != "" && !slices.Contains(owners, owner) {
			owners = append(owners, owner)
		}
	}
	return owners
}

// Lifted reports whether the table has an unlock for the lock with this ID.
func (t *Table) Lifted(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.cutoffs.byScope[unlockScope(id)]) > 0
}
