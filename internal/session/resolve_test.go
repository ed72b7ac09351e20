// SPDX-License-Identifier: Apache-2.0

package session

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func withAddress(subject, address string) Identity {
	return Identity{Issuer: "https://idp", Subject: subject, Email: address, AuthTime: time.Now()}
}

func (h *harness) mustMean(t *testing.T, name, want string) {
	t.Helper()
	people, shared := h.Resolve(Match{Name: name})
	var got []string
	for _, i := range people {
		got = append(got, i.Subject)
	}
	if len(shared) > 0 {
		got = append(got, "(shared)")
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%s means %q, want %q", name, got, want)
	}
}

func TestWhomANameMeans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		for i, step := range []struct{ subject, address, want string }{
			{"a", "X@corp", "a"},
			{"a", "", "a"},
			{"b", "x@corp", "a b"},
			{"a", "y@corp", "b (shared)"},
			{"b", "z@corp", "a b"},
			{"x@corp", "", "x@corp (shared)"},
		} {
			time.Sleep(time.Second)
			h.mustSignIn(t, byte(i+1), withAddress(step.subject, step.address))
			h.mustMean(t, "x@corp", step.want)
		}
	})
}

func TestNamesOutliveSessionsAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		s := h.mustSignIn(t, 1, withAddress("a", "first@corp"))
		time.Sleep(time.Minute)
		if err := h.Validate(s.ID, withAddress("a", "second@corp")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		h.mustSignIn(t, 2, withAddress("a", "third@corp"))
		time.Sleep(time.Minute)
		h.mustSignIn(t, 3, withAddress("a", "")) // its mark replaces the others
		time.Sleep(ReauthenticateFor)

		restarted := newHarness(t)
		for _, w := range h.Cutoffs() {
			restarted.RestoreCutoff(w)
		}
		for _, name := range []string{"first@corp", "second@corp", "third@corp"} {
			restarted.mustMean(t, name, "a")
		}
		if people := restarted.People(); len(people) != 1 || people[0].Email != "third@corp" {
			t.Errorf("people: %+v", people)
		}
		time.Sleep(5 * time.Hour)
		if people := h.People(); len(people) != 0 || len(h.people) != 0 {
			t.Errorf("after the time: %+v", people)
		}
	})
}

// The node that has raised the cutoff did not know the person.
func TestCutoffOfANameEndsThePerson(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.mustSignIn(t, 1, withAddress("a", "x@corp"))
		h.mustSignIn(t, 2, withAddress("a", ""))
		h.mustSignIn(t, 3, withAddress("b", ""))
		time.Sleep(time.Second)
		end := End{Reason: ReasonKilled, At: time.Now()}
		h.mustRaise(t, Cutoff{Subject: "x@corp", Before: OriginTime(h.clock.Boot()), End: end})
		if ended, err := h.EndedBy(end); err != nil || len(ended) != 2 || h.Count() != 1 {
			t.Errorf("ended: %+v, %v", ended, err)
		}
	})
}

func TestLiftedLockSparesALaterMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, user := newHarness(t), erin()
		s := h.mustSignIn(t, 1, user)
		time.Sleep(time.Minute)
		l := Lock{ID: "a", Group: "temps", For: time.Minute, End: End{Reason: ReasonLocked, At: time.Now()}}
		cutoffs := l.Cutoffs(Origin{}, h.clock.Boot())
		time.Sleep(2 * time.Minute)
		user.Groups = []string{"temps"}
		if err := h.Validate(s.ID, user); err != nil {
			t.Fatal(err)
		}
		h.mustRaise(t, cutoffs...) // this node learns of it late
		if h.Count() != 1 {
			t.Error("the session has ended")
		}
	})
}
