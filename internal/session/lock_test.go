// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

func (h *harness) lock(l Lock) []Cutoff {
	l.End = End{Reason: ReasonLocked, By: "carol", Message: "laptop stolen", At: time.Now()}
	return l.Cutoffs(h.Origin(), h.clock.Boot())
}

func (h *harness) unlock(id string) Cutoff {
	return (&Lock{ID: id}).Unlock(h.Origin(), h.clock.Boot(), End{Reason: "unlocked", At: time.Now()})
}

// lockedOut reports whether a user who has just entered the password is refused because of a lock.
func (h *harness) lockedOut(t *testing.T, user Identity) bool {
	t.Helper()
	time.Sleep(time.Second)
	user.AuthTime = time.Now()
	s, err := h.signIn(200, user)
	if _, locked := errors.AsType[*LockedError](err); locked {
		return true
	}
	if err == nil {
		_, err = h.End(s.ID, End{Reason: ReasonPolicy})
	}
	if err != nil {
		t.Fatal(err)
	}
	return false
}

func renamed(user Identity) Identity {
	user.UserName, user.UPN, user.Email, user.Groups = "other", "", "other@example.com", []string{"others"}
	return user
}

func TestALockEndsAndRefusesSessions(t *testing.T) {
	for _, l := range []Lock{{Name: "ERIN.example@example.com"}, {Name: "00u1a2B3"}, {Group: "dba"},
		{Users: []Identity{erin()}}} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			s, other := h.mustSignIn(t, 1, erin()), h.create(t, 2, time.Hour, 0)
			l.ID = "a"
			h.mustRaise(t, h.lock(l)...)
			if _, err := h.ByID(s.ID); ReasonOf(err) != ReasonLocked {
				t.Errorf("%+v: the session: %v", l, err)
			}
			if _, err := h.ByID(other.ID); err != nil {
				t.Errorf("%+v: another user: %v", l, err)
			}
			if !h.lockedOut(t, erin()) || h.lockedOut(t, renamed(erin())) != (l.Group == "") {
				t.Errorf("%+v does not hold, or holds for a former member", l)
			}
			time.Sleep(2 * MaxLifetime)
			if h.Cutoffs(); !h.lockedOut(t, erin()) || len(h.Locks()) != 1 {
				t.Errorf("%+v ends by itself", l)
			}
			h.mustRaise(t, h.unlock("a"))
			if h.Reauthentication(erin(), "", allEnds).Since.IsZero() {
				t.Errorf("%+v: after the unlock, a cookie from before the lock is enough", l)
			}
			if h.lockedOut(t, erin()) || len(h.Locks()) != 0 {
				t.Errorf("%+v stays", l)
			}
			if time.Sleep(MaxLifetime + 2*time.Hour); len(h.Cutoffs()) != 0 {
				t.Errorf("%+v leaves %+v", l, h.Cutoffs())
			}
		})
	}
}

func TestALockFollowsAUserWhoWasRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.mustRaise(t, h.lock(Lock{ID: "a", Name: "eexample"})...)
		if !h.lockedOut(t, erin()) || !h.lockedOut(t, renamed(erin())) {
			t.Error("a rename helps")
		}
	})
}

func TestALockExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.mustRaise(t, h.lock(Lock{ID: "a", Name: "eexample", For: time.Hour})...)
		if time.Sleep(time.Hour - 2*time.Second); !h.lockedOut(t, erin()) {
			t.Error("too early")
		}
		if h.lockedOut(t, erin()) || len(h.Locks()) != 0 {
			t.Error("too late")
		}
	})
}

func TestALockEndsASessionThatJoinsItsGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, user := newHarness(t), erin()
		s := h.mustSignIn(t, 1, user)
		h.mustRaise(t, h.lock(Lock{ID: "a", Group: "contractors"})...)
		user.Groups = []string{"dba", "contractors"}
		if err := h.Validate(s.ID, user); ReasonOf(err) != ReasonLocked || len(h.endings()) != 1 {
			t.Errorf("%v, %d endings", err, len(h.endings()))
		}
	})
}

// An unlock ends the locks that it has seen. A later lock on the same user holds, in whatever order all arrive.
func TestLocksInAnyOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 20 {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			s := h.mustSignIn(t, 1, erin())
			time.Sleep(time.Second)
			messages := append(h.lock(Lock{ID: "a", Name: "eexample", Users: []Identity{erin()}}), h.unlock("a"))
			if round%2 == 1 {
				messages = append(messages, h.lock(Lock{ID: "b", Name: "eexample"})...)
			}
			messages = append(messages, messages...)
			random.Shuffle(len(messages), func(i, j int) { messages[i], messages[j] = messages[j], messages[i] })
			h.mustRaise(t, messages...)
			if _, err := h.ByID(s.ID); err == nil || h.lockedOut(t, erin()) != (round%2 == 1) {
				t.Errorf("round %d: the session: %v; locks: %+v", round, err, h.Locks())
			}
		})
	}
}

// The thief uses the leaked password at the provider while the lock is in force. That cookie is no good afterwards.
func TestAnAuthenticationDuringALockDoesNotCount(t *testing.T) {
	for _, length := range []time.Duration{0, 2 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			h.mustRaise(t, h.lock(Lock{ID: "a", Name: "eexample", For: length})...)
			time.Sleep(time.Hour)
			cookie := time.Now()
			if time.Sleep(2 * time.Hour); length == 0 {
				h.mustRaise(t, h.unlock("a"))
			}
			if since := h.Reauthentication(erin(), "", allEnds).Since; !since.After(cookie) {
				t.Errorf("a lock for %v: since %v, so a cookie of %v is enough", length, since, cookie)
			}
		})
	}
}
