// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func inGroups(user Identity, groups ...string) Identity {
	user.Groups = groups
	return user
}

func TestAGroupLockHoldsMembersWhoComeWithoutGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		member := inGroups(erin(), "dba")
		stranger := Identity{Issuer: member.Issuer, Subject: "stranger"}
		signedOut := Identity{Issuer: member.Issuer, Subject: "signed-out", Groups: []string{"dba"}}

		h.mustSignIn(t, 1, member)
		groupless := h.mustSignIn(t, 2, inGroups(member))
		if _, err := h.End(h.mustSignIn(t, 3, signedOut).ID, End{Reason: ReasonLogout}); err != nil {
			t.Fatal(err)
		}

		l := Lock{ID: "a", Group: "dba"}
		h.mustRaise(t, h.lock(l)...)
		if _, err := h.ByID(groupless.ID); ReasonOf(err) != ReasonLocked {
			t.Errorf("the member's session without groups: %v", err)
		}

		restarted := newHarness(t)
		for _, w := range h.Cutoffs() {
			restarted.RestoreCutoff(w)
		}
		if !restarted.lockedOut(t, inGroups(member)) {
			t.Error("a restart releases the member")
		}

		for i, step := range []struct {
			user   Identity
			locked bool
		}{
			{inGroups(member), true},
			{inGroups(signedOut), true},
			{stranger, false},
			{inGroups(member, "staff"), false}, // she has left the group
			{inGroups(member), false},
			{inGroups(member, "dba"), true}, // and is back
			{inGroups(member), true},
			{inGroups(stranger, "dba"), true}, // a refused sign-in makes a member known
			{stranger, true},
		} {
			if got := h.CheckLocks(step.user) != nil; got != step.locked {
				t.Errorf("step %d: %s with groups %q is locked: %t", i, step.user.Subject, step.user.Groups, got)
			}
		}

		h.mustRaise(t, l.Unlock(h.Origin(), h.cfg.Clock.Boot(), End{Reason: "unlocked", At: time.Now()}))
		if err := h.CheckLocks(inGroups(member)); err != nil {
			t.Errorf("after the unlock: %v", err)
		}
	})
}

func TestAGroupLockThatWasStoredAloneHoldsItsMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before := newHarness(t)
		member := inGroups(erin(), "dba")
		s := before.mustSignIn(t, 1, member)
		stored := before.lock(Lock{ID: "a", Group: "dba"})

		table, err := NewTable(before.cfg)
		if err != nil {
			t.Fatal(err)
		}
		table.RestoreCutoff(stored[0])
		if err := table.Restore(s); err != nil {
			t.Fatal(err)
		}

		stopped, stop := context.WithCancel(t.Context())
		stop()
		if err := table.Run(stopped); err != nil || table.CheckLocks(inGroups(member)) == nil {
			t.Errorf("the member can sign in without groups (%v)", err)
		}
	})
}
