// SPDX-License-Identifier: Apache-2.0

package session

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A browser has no connection between two requests.
func TestServiceSelectsSessionsThatUsedAnApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		used, other := h.create(t, 1, time.Hour, 0), h.create(t, 2, time.Hour, 0)
		h.NoteApplication(used.ID, "wiki")
		h.NoteApplication(other.ID, "shop")
		next, err := h.Create(Session{Key: used.Key, Identity: used.Identity, Supersedes: used.ID},
			time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		restarted := newHarness(t)
		for _, id := range []ID{next.ID, other.ID} {
			saved, _ := h.store.get(id)
			if err := restarted.Restore(saved); err != nil {
				t.Fatal(err)
			}
		}
		for _, table := range []*Table{h.Table, restarted.Table} {
			for service, want := range map[string]ID{"wiki": next.ID, "shop": other.ID} {
				if got := table.Select(Selector{Service: service}, false); len(got) != 1 || got[0].Session.ID != want {
					t.Errorf("%s selects %+v", service, got)
				}
			}
		}
	})
}

func TestApplicationsOfTwoNodesAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		s := h.create(t, 1, time.Hour, 0)
		old, _ := h.RecordOf(s.Key) // as a node that drops the list sends it
		remote := old
		remote.Applications = []string{"shop"}
		h.NoteApplication(s.ID, "wiki")
		if _, err := h.Merge([]Record{remote, old}); err != nil {
			t.Fatal(err)
		}
		if got, err := h.ByID(s.ID); err != nil || !slices.Equal(got.Applications, []string{"shop", "wiki"}) {
			t.Errorf("%v, %v", got.Applications, err)
		}
	})
}
