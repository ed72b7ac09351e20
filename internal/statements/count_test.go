// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"context"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func TestAKillCountsWhoeverSeesTheEnd(t *testing.T) {
	r := newRig("")
	r.Add(entry("a", "alice"), 5)
	r.Add(entry("b", "bob"), 5)

	r.NoteKill("a", 1)
	r.wantKill(t, "alice", 5, 0, 1) // it is no evidence

	r.cfg.Stop = func(context.Context, Entry) (int, error) { return 0, nil }
	r.wantKill(t, "alice", 6, 1, 0)
	r.wantKill(t, "bob", 6, 0, 0)

	r.End("a", 1) // the first cancel reports at last
	r.wantKill(t, "alice", 6, 0, 0)
	r.wantChanges(t, Listed, Listed, Stopped, Ended)
}

func TestACancelCountsOnceIfTheTerminatorHasJustGivenUp(t *testing.T) {
	r := newRig("")
	unreported := entry("a", "alice")
	unreported.Why = WhyUnreported

	for _, cancelled := range []int{1, 0} {
		r.End("a", 1)
		r.Add(unreported, 5)
		r.wantKill(t, "alice", 5, cancelled, 0)
	}
}

func TestAKillIsRememberedWhileItsEntryIsListed(t *testing.T) {
	r := newRig("")
	r.Add(entry("listed", "alice"), 5)
	r.NoteKill("listed", 1)
	r.NoteKill("gone", 1)

	r.forgetEndsLocked(time.Now().Add(2 * rememberEnd))
	for key, want := range map[string]int{"listed": 1, "gone": 0} {
		if got := r.End(key, 0); got != want {
			t.Errorf("%s: %d cancelled, want %d", key, got, want)
		}
	}
}

func TestAStatementThatEndsWithoutACancelMayHaveCommitted(t *testing.T) {
	r := newRig("")
	began := clock{}.Boot()
	for _, key := range []string{"stopped", "ended"} {
		r.Add(entry(key, "alice"), 5)
	}

	r.End("stopped", 1)
	r.End("ended", 0)
	r.NoteFinished(entry("ended", "alice")) // it counts once
	r.NoteFinished(entry("never listed", "alice"))
	r.NoteFinished(entry("of another person", "bob"))
	r.wantChanges(t, Listed, Listed, Stopped, Ended, Ended, Ended)

	alice := func(s *session.Session, _ api.RunningStatement) bool { return s.Identity.Subject == "alice" }
	later := r.CountFinished(began.Add(time.Hour), alice)
	first := r.CountFinished(began, alice)
	repeated := r.CountFinished(began, alice)
	if later != 0 || first != 2 || repeated != 0 {
		t.Errorf("a later order counts %d, the first one %d, and its repeat %d", later, first, repeated)
	}
}

func TestAFinishedStatementCountsIfTheTerminatorHasJustGivenUp(t *testing.T) {
	r := newRig("")
	unreported := entry("a", "alice")
	unreported.Why = WhyUnreported

	r.End("a", 0)
	r.Add(unreported, 5)
	if got := r.CountFinished(5, func(*session.Session, api.RunningStatement) bool { return true }); got != 1 {
		t.Errorf("%d may have committed", got)
	}
}
