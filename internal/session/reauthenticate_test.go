// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var allEnds = []string{AfterKill, AfterTimeout, AfterSignOut}

// erin has the names of a company's user, and was authenticated an hour ago.
func erin() Identity {
	return Identity{Issuer: "https://idp", Subject: "00u1a2B3", UserName: "EExample", UPN: "erin@corp.example",
		Email: "Erin.Example@example.com", Name: "Erin Example", Groups: []string{"dba"}, AuthTime: time.Now().Add(-time.Hour)}
}

func (h *harness) signIn(key byte, user Identity) (Session, error) {
	facts := Facts{Method: MethodBrowser, Authenticated: AuthenticatedUnknown}
	if !user.AuthTime.IsZero() {
		facts.Authenticated = user.AuthTime.Unix()
	}
	return h.Create(Session{Key: Key{key}, Identity: user, Facts: facts, IdleTimeout: 2 * time.Hour}, 3*time.Hour)
}

func (h *harness) mustSignIn(t *testing.T, key byte, user Identity) Session {
	t.Helper()
	s, err := h.signIn(key, user)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (h *harness) mustRaise(t *testing.T, list ...Cutoff) {
	t.Helper()
	for _, w := range list {
		if _, _, err := h.Raise(w); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Wait()
}

func TestWhichEndsNeedAnAuthentication(t *testing.T) {
	for reason, after := range map[Reason]string{ReasonKilled: AfterKill, ReasonLogout: AfterSignOut,
		ReasonIdle: AfterTimeout, ReasonSuperseded: "", ReasonProvider: "", ReasonPolicy: "", ReasonMaintenance: AfterKill} {
		synctest.Test(t, func(t *testing.T) {
			h, user := newHarness(t), erin()
			s := h.mustSignIn(t, 1, user)
			time.Sleep(time.Hour)
			other := h.mustSignIn(t, 2, user)
			if reason == ReasonIdle {
				time.Sleep(time.Hour)
				synctest.Wait()
			} else if _, err := h.End(s.ID, End{Reason: reason}); err != nil {
				t.Fatal(err)
			}
			ended := time.Now()
			synctest.Wait()
			need := h.Reauthentication(user, "", allEnds)
			if need.After != after || after != "" && (!need.Since.Equal(ended) || !need.Timed) {
				t.Errorf("after %s at %v: %+v", reason, ended, need)
			}
			if _, err := h.ByID(other.ID); err != nil {
				t.Errorf("%s ends another session: %v", reason, err)
			}
			if need := h.Reauthentication(user, "", nil); !need.Since.IsZero() {
				t.Errorf("%s counts, though it is not in the list: %+v", reason, need)
			}
			if user.Subject = "another"; !h.Reauthentication(user, "", allEnds).Since.IsZero() {
				t.Errorf("%s counts for another user with the same address", reason)
			}
		})
	}
}

func TestTheMarkOfMaintenanceReplacesNoMarkOfAKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		user := erin()
		old := h.mustSignIn(t, 1, user)
		_, _ = h.End(old.ID, End{Reason: ReasonKilled})

		time.Sleep(time.Minute)
		user.AuthTime = time.Now()
		_, _ = h.End(h.mustSignIn(t, 2, user).ID, End{Reason: ReasonMaintenance})

		late := newHarness(t)
		for _, w := range h.Cutoffs() {
			if _, _, err := late.Raise(w); err != nil {
				t.Fatal(err)
			}
		}
		if kill := late.KillsOf(&old).Undated; kill == nil || kill.Reason != ReasonKilled {
			t.Errorf("a late node finds %+v", kill)
		}
	})
}

func TestAnEndCountsForThirtyDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, user := newHarness(t), erin()
		if _, err := h.End(h.mustSignIn(t, 1, user).ID, End{Reason: ReasonKilled}); err != nil {
			t.Fatal(err)
		}
		killed := time.Now()
		time.Sleep(time.Minute)
		user.AuthTime = time.Now()
		if _, err := h.End(h.mustSignIn(t, 2, user).ID, End{Reason: ReasonPolicy}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(ReauthenticateFor - time.Hour)
		if need := h.Reauthentication(user, "", allEnds); !need.Since.Equal(killed) {
			t.Errorf("the owner's sign-in lets an older authentication in: %+v", need)
		}
		if people := h.People(); len(people) != 1 || !people[0].HasName("erin.example@example.com") {
			t.Errorf("the user is forgotten with the sessions: %+v", people)
		}
		time.Sleep(3 * time.Hour)
		if need, left := h.Reauthentication(user, "", allEnds), h.Cutoffs(); !need.Since.IsZero() || len(left) != 0 {
			t.Errorf("after the time: %+v, %+v", need, left)
		}
	})
}

// A node that was down finds a session long after its deadline. The user may have authenticated elsewhere since.
func TestATimeoutCountsFromItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newHarness(t).mustSignIn(t, 1, erin())
		time.Sleep(5 * time.Hour)
		restarted := newHarness(t)
		s.Until = 1
		if err := restarted.Restore(s); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if need := restarted.Reauthentication(s.Identity, "", allEnds); !need.Since.Equal(s.Deadline) {
			t.Errorf("%+v, want since %v", need, s.Deadline)
		}
	})
}

func TestAnEndCountsAfterACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, restarted := newHarness(t), newHarness(t)
		ending, err := h.End(h.mustSignIn(t, 1, erin()).ID, End{Reason: ReasonKilled})
		if err := errors.Join(err, restarted.Restore(ending.Session)); err != nil {
			t.Fatal(err)
		}
		if got, want := restarted.Cutoffs(), h.Cutoffs(); len(got) != 1 || got[0] != want[0] {
			t.Errorf("from the stored session: %+v, want %+v", got, want)
		}
	})
}

// The thief signs in at a node that has not learned of the kill. That session ends when the node does, and the owner's
// new one goes on.
func TestASessionThatEvadesAKillEnds(t *testing.T) {
	for _, byName := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			killer, cutOff, user := newHarness(t), newHarness(t), erin()
			if byName {
				killer.mustRaise(t, Cutoff{Subject: "ERIN@corp.example", Before: OriginTime(killer.clock.Boot()),
					End: End{Reason: ReasonKilled, At: time.Now()}})
			} else if _, err := killer.End(killer.mustSignIn(t, 1, user).ID, End{Reason: ReasonKilled}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			thief := cutOff.mustSignIn(t, 2, user)
			user.AuthTime = time.Now()
			owner := cutOff.mustSignIn(t, 3, user)
			cutOff.mustRaise(t, killer.Cutoffs()...)
			if _, err := cutOff.ByID(thief.ID); ReasonOf(err) != ReasonKilled {
				t.Errorf("by name %v: the thief's session: %v", byName, err)
			}
			if _, err := cutOff.ByID(owner.ID); err != nil {
				t.Errorf("by name %v: the owner's session: %v", byName, err)
			}
		})
	}
}

func TestEveryNameSelectsAUser(t *testing.T) {
	for name, want := range map[string]bool{"00u1a2B3": true, "eexample": true, "ERIN@corp.example": true,
		"erin.example@EXAMPLE.com": true, "00u1a2b3": false, "Erin Example": false, "erin": false} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			s := h.mustSignIn(t, 1, erin())
			listed, _ := h.List(List{Subject: name})
			selected := h.Select(Selector{Subject: name}, false)
			time.Sleep(time.Second)
			h.mustRaise(t, Cutoff{Subject: name, Before: OriginTime(h.clock.Boot()), End: End{Reason: ReasonKilled}})
			_, err := h.ByID(s.ID)
			for by, got := range map[string]bool{"list": len(listed) == 1, "selector": len(selected) == 1,
				"match": Match{Name: name}.Matches(&s), "cutoff": err != nil} {
				if got != want {
					t.Errorf("%s of %q: %v", by, name, got)
				}
			}
		})
	}
}

func TestNamesFoldAsTheyCompare(t *testing.T) {
	for a, b := range map[string]string{"JÖRG": "jörg", "\u212Aim": "kim", "ΟΔΥΣΣΕΥΣ": "οδυσσευς"} {
		if !(Identity{UserName: a}).HasName(b) || FoldName(a) != FoldName(b) {
			t.Errorf("%q and %q: %q, %q", a, b, FoldName(a), FoldName(b))
		}
	}
}

// An older node passes a record on without the user names. That is no conflict, and the names stay.
func TestUserNamesSurviveAnOlderNode(t *testing.T) {
	whole := Record{ID: NewID(), Key: Key{1}, Identity: erin(), Born: 1, Deadline: 2, Authenticated: 7}
	stripped := whole
	stripped.Identity.UserName, stripped.Identity.UPN, stripped.Authenticated = "", "", 0
	for _, merged := range []Record{Merge(whole, stripped), Merge(stripped, whole)} {
		if merged.Revoked != nil || !merged.Identity.HasName("eexample") || merged.Authenticated != 7 ||
			merged.hash() != stripped.hash() {
			t.Errorf("%+v", merged)
		}
	}
}

// A replaced session counts as timed out at its deadline. Otherwise a thief could replace it again and again without
// the password.
func TestAReplacedSessionStillTimesOut(t *testing.T) {
	for _, extended := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t)
			s := h.mustSignIn(t, 1, erin())
			time.Sleep(time.Minute)
			var err error
			if extended {
				_, err = h.Create(Session{Key: s.Key, Identity: s.Identity,
					Method: MethodBrowser, Supersedes: s.ID}, 9*time.Hour)
			} else {
				_, err = h.End(s.ID, End{Reason: ReasonSuperseded})
			}
			time.Sleep(4 * time.Hour)
			if need := h.Reauthentication(s.Identity, "", allEnds); err != nil || need.Since.Equal(s.Deadline) == extended {
				t.Errorf("extended %v: %+v, %v", extended, need, err)
			}
		})
	}
}

// The clock of a node without a cluster starts again at each boot. An end after a reboot still counts.
func TestAnEndCountsAfterAReboot(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *harness){
		"timeout": func(*testing.T, *harness) { time.Sleep(4 * time.Hour) },
		"kill": func(t *testing.T, h *harness) {
			t.Helper()
			h.mustRaise(t, Cutoff{Subject: "eexample", Before: OriginTime(h.clock.Boot()),
				End: End{Reason: ReasonKilled, At: time.Now()}})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var stored []Cutoff
			for _, uptime := range []time.Duration{20 * 24 * time.Hour, time.Hour} {
				h, user := newHarness(t), erin()
				for _, w := range stored {
					w.Learned = 1
					h.RestoreCutoff(w)
				}
				time.Sleep(uptime)
				user.AuthTime = time.Now()
				s := h.mustSignIn(t, 1, user)
				time.Sleep(time.Minute)
				end(t, h)
				synctest.Wait()
				if _, err := h.ByID(s.ID); err == nil {
					t.Errorf("%s after %v: the session goes on", name, uptime)
				}
				if since := h.Reauthentication(user, "", allEnds).Since; !since.After(user.AuthTime) {
					t.Errorf("%s after %v: since %v, so a cookie of %v is enough", name, uptime, since, user.AuthTime)
				}
				stored = h.Cutoffs()
				for _, w := range stored {
					if err := decodeCutoff(w).check(); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
}

// The thief removes the request for the time of the authentication, at a node that has not learned of the kill.
func TestASessionWithoutATimeCannotEvadeAKill(t *testing.T) {
	for _, reportsTimes := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			killer, cutOff, user, untimed := newHarness(t), newHarness(t), erin(), erin()
			if untimed.AuthTime = (time.Time{}); !reportsTimes {
				user = untimed
			}
			if _, err := killer.End(killer.mustSignIn(t, 1, user).ID, End{Reason: ReasonKilled}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			s := cutOff.mustSignIn(t, 2, untimed)
			cutOff.mustRaise(t, killer.Cutoffs()...)
			if _, err := cutOff.ByID(s.ID); (err != nil) != reportsTimes {
				t.Errorf("the provider reports times: %v; the session: %v", reportsTimes, err)
			}
		})
	}
}
