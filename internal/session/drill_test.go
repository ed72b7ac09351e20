// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestKilledDrillLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		drill := Session{Key: Key{1}, Method: MethodDrill, Identity: Identity{Issuer: MethodDrill, Subject: "d"}}
		s, err := h.Create(drill, 20*time.Second)
		if err != nil {
			t.Fatal(err)
		}

		if _, err := h.End(s.ID, End{Reason: ReasonKilled, By: "root", At: h.clock.Wall()}); err != nil {
			t.Fatal(err)
		}
		if w, found := h.ExtensionsCutoff(s.ID); found {
			t.Errorf("a kill with a silent node would store this for a month: %+v", w)
		}

		time.Sleep(30 * time.Second)
		synctest.Wait()
		if _, err := h.ByID(s.ID); !errors.Is(err, ErrNotFound) {
			t.Errorf("after half a minute: %v", err)
		}
		if people := h.People(); len(people) > 0 {
			t.Errorf("the table remembers %+v", people)
		}
	})
}
