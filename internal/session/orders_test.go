// SPDX-License-Identifier: Apache-2.0

package session

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestReportWaitsForAnEndInAnotherGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var shut atomic.Bool
		h := newHarness(t, func(c *TableConfig) {
			on(c).OnEnd = func(Ending) {
				time.Sleep(time.Second)
				shut.Store(true)
			}
		})
		s, end := h.mustSignIn(t, 1, erin()), End{Reason: ReasonKilled, At: time.Now()}
		go h.EndNow([]ID{s.ID}, end)
		synctest.Wait()
		ended, err := h.EndedBy(end)
		if stored, _ := h.store.get(s.ID); err != nil || len(ended) != 1 || !shut.Load() || stored.Ended == nil {
			t.Errorf("ended: %+v, %v; shut: %t; stored: %+v", ended, err, shut.Load(), stored.Ended)
		}
	})
}

func TestRestoreNeedsAnAuthenticationAndEndsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, other := newHarness(t), newHarness(t)
		other.mustSignIn(t, 1, erin())
		time.Sleep(time.Second)
		if err := h.RequireAuthentication(); err != nil {
			t.Fatal(err)
		}
		other.mustRaise(t, h.Cutoffs()...)
		time.Sleep(time.Second)
		if _, err := other.signIn(2, erin()); err == nil || other.Count() != 1 {
			t.Errorf("with an old authentication: %v; %d sessions", err, other.Count())
		}
		other.mustSignIn(t, 3, withAddress("a", ""))
	})
}
