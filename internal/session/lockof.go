// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// LockOf returns a lock on a user that is in force now, and has not expired at a time. It lacks its Users. Unlike
// CheckLocks, LockOf changes no lock.
func (t *Table) LockOf(user Identity, at time.Time) (_ Lock, locked bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for w := range t.cutoffs.of(&user, "") {
		if t.inForceLocked(w) && (w.Keep == 0 || at.Before(w.lockExpiry())) {
			return Lock{ID: w.lock().id, Name: w.to.name, Group: w.to.group, End: w.End, For: w.Keep}, true
		}
	}
	return Lock{}, false
}
