// SPDX-License-Identifier: Apache-2.0

package session

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// changeAtRandom does to a table what an agent does.
func changeAtRandom(h *harness, rng *rand.Rand) {
	key := Key{byte(1 + rng.IntN(40))}
	user := Identity{Issuer: "https://idp.test", Subject: string(rune('a' + key[0]%8))}
	s, err := h.ByKey(key)
	switch step := rng.IntN(7); {
	case step == 0:
		end := End{Reason: ReasonKilled, At: h.clock.Wall()}
		_, _, _ = h.Raise(Cutoff{Issuer: user.Issuer, Subject: user.Subject, Before: OriginTime(h.clock.Boot()), End: end})
	case err != nil:
		_, _ = h.Create(Session{Key: key, Identity: user, IdleTimeout: time.Minute}, 5*time.Minute)
	case step == 1:
		_, _ = h.Create(Session{Key: key, Identity: user, Supersedes: s.ID}, 5*time.Minute)
	case step == 2:
		_, _ = h.End(s.ID, End{Reason: ReasonLogout})
	case step == 3:
		h.NoteApplication(s.ID, string(rune('a'+rng.IntN(26))))
	case step == 4:
		user.Groups = []string{string(rune('a' + rng.IntN(26)))}
		_ = h.Validate(s.ID, user)
	default:
		h.Touch(s.ID, h.clock.Boot())
	}
	time.Sleep(time.Duration(rng.IntN(2000)) * time.Millisecond)
	synctest.Wait()
}

func TestAdoptedTableIsTheSame(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			old := newHarness(t, func(c *TableConfig) { c.Retention = time.Minute })
			change := func(times int) {
				for range times {
					changeAtRandom(old, rng)
				}
			}
			change(300)
			next, _ := NewTable(TableConfig{Clock: old.clock, Retention: time.Minute})
			_ = old.Follow(func(part Contents) error { next.Adopt(part); change(rng.IntN(60)); return nil })
			changes, _ := old.Unfollow()
			next.Adopt(changes)
			compareTables(t, old.Table, next)
		})
	}
}

func compareTables(t *testing.T, old, next *Table) {
	t.Helper()
	all := func(table *Table) map[ID]Carried {
		sessions := map[ID]Carried{}
		_ = table.Follow(func(part Contents) error {
			for _, c := range part.Sessions {
				c.Forget = 0
				sessions[c.ID] = c
			}
			return nil
		})
		return sessions
	}
	want, got := all(old), all(next)
	for id := range want {
		if !reflect.DeepEqual(want[id], got[id]) {
			t.Fatalf("want %+v, got %+v", want[id], got[id])
		}
	}
	if len(want) != len(got) || old.Count() != next.Count() || old.Count() == 0 {
		t.Errorf("%d and %d sessions, %d and %d live", len(want), len(got), old.Count(), next.Count())
	}
	for n := range byte(41) {
		if a, err := old.ByKey(Key{n}); err == nil {
			if b, err := next.ByKey(Key{n}); err != nil || a.ID != b.ID {
				t.Errorf("key %d finds %v, want %v: %v", n, b.ID, a.ID, err)
			}
		}
	}
	have := next.Cutoffs()
	for _, c := range old.Cutoffs() {
		if !slices.Contains(have, c) {
			t.Errorf("the cutoff %+v is missing", c)
		}
	}
}
