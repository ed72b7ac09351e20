// SPDX-License-Identifier: Apache-2.0

package session

import (
	"maps"
	"slices"
)

// MaxLocks is how many locks in force each administrator or program can have. Because the quota isn't shared, a faulty
// program can't keep anyone else from locking. Locks with an owner have their own limit: see [Table.LocksOf].
const MaxLocks = 10_000

// HasRoomForLock reports whether the caller with a name, as in End.By, can add a lock to those in force.
func HasRoomForLock(locks []Lock, by string) bool { return countByCreator(locks)[by] < MaxLocks }

// FullLockQuotas returns the sorted names of the callers who can't add a lock.
func (t *Table) FullLockQuotas() []string {
	// Health checks call this often, so it only lists the locks if there are enough of them. A lock has one cutoff or more.
	t.mu.Lock()
	cutoffs := len(t.cutoffs.locks)
	for _, owned := range t.cutoffs.owned.byClient {
		cutoffs -= owned
	}
	t.mu.Unlock()
	if cutoffs < MaxLocks {
		return nil
	}

	counts := countByCreator(t.Locks())
	maps.DeleteFunc(counts, func(_ string, n int) bool { return n < MaxLocks })
	return slices.Sorted(maps.Keys(counts))
}

func countByCreator(locks []Lock) map[string]int {
	counts := map[string]int{}
	for i := range locks {
		if locks[i].Owner() == "" {
			counts[locks[i].End.By]++
		}
	}
	return counts
}
