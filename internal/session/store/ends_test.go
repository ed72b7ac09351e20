// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

func TestListedEndsSurviveRestartsAndMoveIntoSessions(t *testing.T) {
	dir, clock := stateDir(t), newClock()
	s, end := open(t, dir, "a", clock), session.End{Reason: session.ReasonKilled, Message: "drill", At: clock.wall}
	list, ids := make([]session.Session, endsPerList+10), []session.ID{}
	for i := range list {
		list[i] = newSession(clock, time.Hour, 0)
		ids = append(ids, list[i].ID)
	}
	// The first session goes on. The second is saved after its end, and the third never.
	if err := errors.Join(s.Save(list[0]), s.Save(list[3:]...), s.SaveEnds(ids[1:], end), s.Save(list[1])); err != nil {
		t.Fatal(err)
	}
	for lists := 2; lists >= 0; lists-- {
		closeStore(t, s)
		s = open(t, dir, "a", clock)
		loaded, loadErr := s.Load()
		_, keys, err := s.listedEnds(10)
		if err := errors.Join(loadErr, err, s.moveEnds()); err != nil || len(loaded) != len(list) || len(keys) != lists {
			t.Fatalf("%d sessions and %d lists, want %d: %v", len(loaded), len(keys), lists, err)
		}
		for _, v := range loaded {
			if killed := v.Ended != nil && *v.Ended == end; killed == (v.ID == ids[0]) || v.Key.IsZero() != (v.ID == ids[2]) {
				t.Fatalf("with %d lists: %+v", lists, v)
			}
		}
	}
	closeStore(t, s)
}

func TestRestoreKeepsListedEndsWhole(t *testing.T) {
	dir, clock := stateDir(t), newClock()
	s, v := open(t, dir, "a", clock), newSession(clock, time.Hour, 0)
	if err := errors.Join(s.Save(v), s.SaveEnds([]session.ID{v.ID}, session.End{Reason: session.ReasonKilled}), s.Close(),
		os.WriteFile(filepath.Join(dir, RestoredName), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	s = open(t, dir, "a", clock)
	defer closeStore(t, s)
	if got := loadOne(t, s); got.Ended == nil || got.Key != v.Key {
		t.Errorf("%+v", got)
	}
}
