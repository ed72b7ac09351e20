// SPDX-License-Identifier: Apache-2.0

package session

import "time"

// FreshFrom returns t as a value for Cutoff.Fresh. It rounds up, because the claim auth_time has whole seconds.
func FreshFrom(t time.Time) int64 {
	return t.Add(time.Second - 1).Unix()
}

// stale reports whether the cutoff requires a more recent authentication than the user has (claim auth_time). It also
// returns true if the time is missing, and timed says that the provider reports it. It has no tolerance for clocks,
// because an attacker may have authenticated only seconds before the user changed the password.
//
// Tokens of machines mostly have no auth_time. For them the caller compares the time of issue with Before.
func (s *Session) stale(w *Cutoff, timed bool) bool {
	switch {
	case w.Fresh == 0:
		return false
	case s.Identity.AuthTime.IsZero():
		return timed && s.Method != MethodToken
	}
	return s.Identity.AuthTime.Unix() < w.Fresh
}

// FreshSince returns the time after which a user must have authenticated to sign in with the provider's session sid. Zero means that
// any time is good.
func (t *Table) FreshSince(user Identity, sid string) time.Time {
	t.forgetCutoffs()
	t.mu.Lock()
	defer t.mu.Unlock()
	var latest int64
	for w := range t.cutoffs.of(&user, sid) {
		if is[endRule](w) {
			latest = max(latest, w.Fresh)
		}
	}
	if latest == 0 {
		return time.Time{}
	}
	return time.Unix(latest, 0)
}
