// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// One node kills a session that another has extended twice. A third node gets their records in any order.
func TestKillCoversExtensionsInAnyOrder(t *testing.T) {
	for seed := range uint64(60) {
		synctest.Test(t, func(t *testing.T) {
			extending, third := newHarness(t), newHarness(t)
			ids := []ID{extending.mustSignIn(t, 1, erin()).ID, extending.mustSignIn(t, 2, erin()).ID}
			killed := extending.Records(ids[1:])[0]
			for range 2 {
				s := Session{Key: Key{2}, Identity: erin(), Supersedes: ids[len(ids)-1]}
				s, err := extending.Create(s, time.Hour)
				if err != nil {
					t.Fatal(err)
				}
				ids = append(ids, s.ID)
			}
			time.Sleep(time.Second)
			killed.Revoked = &End{Reason: ReasonKilled, At: time.Now()}
			records := append(extending.Records(ids), killed)
			for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(len(records)) {
				if _, err := third.Merge(records[i : i+1]); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := third.ByID(ids[0]); err != nil || third.Count() != 1 {
				t.Errorf("seed %d: %d sessions live; the user's other session: %v", seed, third.Count(), err)
			}
		})
	}
}

func TestEndThatOvertakesItsSuccessorCutsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		extending, serving := newHarness(t), newHarness(t)
		send := func(id ID) error {
			_, err := serving.Merge(extending.Records([]ID{id}))
			return err
		}
		old := extending.mustSignIn(t, 1, erin())
		c, sendErr := NewConnection(old.ID), send(old.ID)
		_, _, attachErr := serving.Attach(c)
		next, err := extending.Create(Session{Key: old.Key, Identity: erin(), Supersedes: old.ID}, time.Hour)
		if err := errors.Join(sendErr, attachErr, err, send(old.ID), send(next.ID)); err != nil {
			t.Fatal(err)
		}
		if c.Session() != next.ID || serving.Count() != 1 {
			t.Errorf("the connection belongs to %s; %d sessions live", c.Session(), serving.Count())
		}
	})
}

func TestUnconfirmedKillReachesAnExtensionWithoutItsRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		killing, away := newHarness(t), newHarness(t)
		old := away.mustSignIn(t, 1, erin())
		_, mergeErr := killing.Merge(away.Records([]ID{old.ID}))
		_, err := away.Create(Session{Key: old.Key, Identity: erin(), Supersedes: old.ID}, time.Hour)
		time.Sleep(time.Second)
		killing.EndNow([]ID{old.ID}, End{Reason: ReasonKilled})
		killing.endExtensions(t, old.ID)
		away.mustRaise(t, killing.Cutoffs()...)
		if err := errors.Join(mergeErr, err); err != nil || away.Count() != 0 {
			t.Errorf("%d sessions live: %v", away.Count(), err)
		}
	})
}

// The successor has expired during a partition, so no node sends it.
func TestEndAppliesIfItsSuccessorNeverComes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		extending, serving := newHarness(t), newHarness(t)
		old := extending.mustSignIn(t, 1, erin())
		send := func() error {
			_, err := serving.Merge(extending.Records([]ID{old.ID}))
			return err
		}
		sendErr := send()
		_, _, attachErr := serving.Attach(NewConnection(old.ID))
		_, err := extending.Create(Session{Key: old.Key, Identity: erin(), Supersedes: old.ID}, time.Hour)
		err = errors.Join(sendErr, attachErr, err, send())
		time.Sleep(successorPatience)
		if err := errors.Join(err, send()); err != nil || serving.Count() != 0 {
			t.Errorf("%d sessions live: %v", serving.Count(), err)
		}
	})
}

// The node that is away has extended a session. Here it was extended, too, or has timed out.
func TestLogoutReachesAnExtensionThatOnlyAnotherNodeKnows(t *testing.T) {
	for _, extended := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			here, away := newHarness(t), newHarness(t)
			old := away.mustSignIn(t, 1, erin())
			_, mergeErr := here.Merge(away.Records([]ID{old.ID}))
			next := Session{Key: old.Key, Identity: erin(), Supersedes: old.ID}
			extension, err := away.Create(next, time.Hour)
			time.Sleep(time.Second)
			if extended {
				_, extendErr := here.Create(next, time.Hour)
				err = errors.Join(err, extendErr)
			} else {
				here.EndNow([]ID{old.ID}, End{Reason: ReasonIdle})
			}
			_, _ = here.End(old.ID, End{Reason: ReasonLogout})
			here.endExtensions(t, old.ID)
			_, returnErr := here.Merge(away.Records([]ID{extension.ID}))
			if err := errors.Join(mergeErr, err, returnErr); err != nil || here.Count() != 0 {
				t.Errorf("extended here: %t: %d sessions live: %v", extended, here.Count(), err)
			}
		})
	}
}

func TestRepeatedLogoutIsToldAgainWithItsFirstTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, told := newHarness(t), 0
		id := h.mustSignIn(t, 1, erin()).ID
		first := time.Now()
		for range 2 {
			_, _ = h.End(id, End{Reason: ReasonLogout})
			w, _ := h.ExtensionsCutoff(id)
			if _, _, err := h.RaiseAndTell(w, func() { told++ }); err != nil || !w.End.At.Equal(first) {
				t.Errorf("%+v: %v", w, err)
			}
			time.Sleep(time.Minute)
		}
		if told != 2 {
			t.Errorf("other nodes were told %d times", told)
		}
	})
}

// endExtensions raises the cutoff that a kill or a sign-out raises.
func (h *harness) endExtensions(t *testing.T, id ID) {
	if w, ok := h.ExtensionsCutoff(id); ok {
		h.mustRaise(t, w)
	}
}
