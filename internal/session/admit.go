// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"time"
)

// CheckToken returns the error with which a lock or a cutoff would refuse a new session for a machine's token. It
// creates no session.
func (t *Table) CheckToken(user Identity, issued time.Time) error {
	wall := t.cfg.Clock.Wall()
	s := Session{Identity: user, Created: wall, Method: MethodToken, Authenticated: FreshFrom(issued),
		Origin: t.cfg.Timebase.Self(), Born: OriginTime(t.cfg.Clock.Boot().Add(-max(0, wall.Sub(issued))))}

	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.checkLocksLocked(&s.Identity); err != nil {
		return err
	}
	return t.checkCutoffsLocked(&s)
}

// checkCutoffsLocked returns ErrCutoff or ErrNotFresh if a cutoff covers a new session.
func (t *Table) checkCutoffsLocked(s *Session) error {
	w, isCovered := t.cutoffForLocked(s)
	if !isCovered {
		return nil
	}

	err := ErrCutoff
	if is[endRule](w) && s.stale(&w.Cutoff, t.issuers[s.Identity.Issuer].timed) {
		err = ErrNotFresh
	}
	return fmt.Errorf("%w: %s", err, w.End.Reason)
}
