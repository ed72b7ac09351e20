// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"runtime"
	"slices"
	"time"
)

// scopesAtOnce is how many scopes eachScope visits before it releases the lock.
const scopesAtOnce = 256

// eachScope calls visit for the cutoffs of every scope, with the lock held. There is a scope for each person of the
// last 30 days, so it releases the lock in between, and kills need not wait.
func (t *Table) eachScope(visit func(cutoffScope, []*storedCutoff)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := 0
	for scope, list := range t.cutoffs.byScope {
		visit(scope, list)
		if n++; n%scopesAtOnce == 0 {
			t.mu.Unlock()
			runtime.Gosched()
			t.mu.Lock()
		}
	}
}

// forgetCutoffs deletes cutoffs that no session can be older than any more.
func (t *Table) forgetCutoffs() {
	t.mu.Lock()
	now := t.cfg.Clock.Boot()
	due := now >= t.cutoffs.sweep
	if due {
		t.cutoffs.sweep = now.Add(MaxLifetime)
	}
	t.mu.Unlock()
	if due {
		t.forgetSome(now, false)
		t.forgetSome(now, true) // last, or their locks would be in force
	}
}

// forgetSome deletes the expired unlocks, or the expired cutoffs of all other kinds.
func (t *Table) forgetSome(now Instant, unlocks bool) {
	t.eachScope(func(scope cutoffScope, list []*storedCutoff) {
		kept := slices.DeleteFunc(list, func(m *storedCutoff) bool {
			if is[unlockRule](m) != unlocks {
				return false
			}
			if end := m.rule.forgetAt(t, &m.Cutoff); end > now {
				t.cutoffs.sweep = min(t.cutoffs.sweep, max(end, now.Add(cutoffSweep)))
				return false
			}
			if t.cfg.Cutoffs != nil {
				t.cfg.Cutoffs.DeleteCutoffSoon(m.Cutoff)
			}
			t.forgetNamesLocked(m)
			delete(t.cutoffs.locks, m)
			delete(t.cutoffs.grants, m)
			t.cutoffs.owned.remove(m)
			t.cutoffs.count--
			t.cutoffs.version++
			return true
		})
		if t.cutoffs.byScope[scope] = kept; len(kept) == 0 {
			delete(t.cutoffs.byScope, scope)
		}
	})
}

// hourAfterLocked returns the first full hour after w.Keep has passed. So many cutoffs expire at once, which matters
// because a sweep looks at all.
func (t *Table) hourAfterLocked(w *Cutoff) Instant {
	return t.instantLocked(w.End.At.Add(cmp.Or(w.Keep, MaxLifetime) + time.Hour).Truncate(time.Hour))
}

// instantLocked returns when the wall clock will show a time, or two MaxLifetimes from now if that is earlier.
func (t *Table) instantLocked(wall time.Time) Instant {
	return max(t.cfg.Clock.Boot().Add(min(wall.Sub(t.cfg.Clock.Wall()), 2*MaxLifetime)), 1)
}
