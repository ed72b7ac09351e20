// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// newCutOffTable returns a table that is not informed, with a session of another node that lasts an hour.
func newCutOffTable(t *testing.T, idle time.Duration) (*harness, Record, chan Suspension) {
	t.Helper()
	cuts := make(chan Suspension, 16)
	h, _, clock := newWrongTimebase(t, func(cfg *TableConfig) {
		cfg.Peers = &hooks{}
		on(cfg).OnSuspend = func(s Suspension) { cuts <- s }
	})
	h.SetInformedUntil(h.cfg.Clock.Boot().Add(time.Second))

	r := recordOf(clock, 1, time.Hour, idle)
	r.Validated = r.Born
	r.Method = MethodBrowser
	h.merge(t, r)
	return h, r, cuts
}

func (h *harness) wantLookup(t *testing.T, id ID, want error) {
	t.Helper()
	synctest.Wait()
	if _, err := h.ByID(id); !errors.Is(err, want) {
		t.Fatalf("lookup: %v, want %v", err, want)
	}
}

func TestCutConnectionLiftsNoSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, r, cuts := newCutOffTable(t, time.Minute)
		c := h.attach(t, Session{ID: r.ID})
		cut := <-cuts

		c.Activity.Follow(true)
		c.Activity.SetPending(true)
		h.Detach(c)
		h.wantLookup(t, r.ID, ErrSuspended)

		r.Active = r.Born + OriginTime(50*time.Second)
		h.merge(t, r)
		if next := h.attach(t, Session{ID: r.ID}); cut.Number != c.Number() || next.Number() == c.Number() {
			t.Errorf("numbers in the kernel: first %d, shut %d, next %d", c.Number(), cut.Number, next.Number())
		}
	})
}

func TestDeadlinesAndOrdersEndSuspendedSessions(t *testing.T) {
	for _, reason := range []Reason{ReasonAbsolute, ReasonKilled} {
		synctest.Test(t, func(t *testing.T) {
			h, r, cuts := newCutOffTable(t, time.Minute)
			<-cuts
			if reason == ReasonKilled {
				h.EndNow(h.SelectIDs(Selector{Subject: r.Identity.Subject}), End{Reason: reason})
			}

			time.Sleep(59 * time.Minute)
			synctest.Wait()
			if e := h.endings(); len(e) != 1 || e[0].Session.Ended.Reason != reason {
				t.Errorf("want %s: %+v", reason, e)
			}
		})
	}
}

func TestEndingASuspendedSessionSavesNoPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, r, cuts := newCutOffTable(t, time.Minute)
		<-cuts
		h.EndNow([]ID{r.ID}, End{Reason: ReasonSuperseded})
		if h.Reauthentication(r.Identity, "", []string{AfterTimeout}).Since.IsZero() {
			t.Error("the next sign-in needs no password")
		}
	})
}

func TestLateNewsForTheKernelEndsOnlyConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, r, cuts := newCutOffTable(t, time.Minute)
		c := h.attach(t, Session{ID: r.ID})
		if !h.Lapsed(r.ID, c.Number()) || len(cuts) != 1 {
			t.Fatal("the connection is not cut")
		}
		h.wantLookup(t, r.ID, nil)

		h.Lapsed(r.ID, c.Number())
		if len(cuts) != 1 {
			t.Error("the old number cuts again")
		}
	})
}

func TestABootIsNoActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		uptime := time.Duration(h.clock.Boot())

		s := newHarness(t).create(t, 1, uptime+time.Hour, uptime+10*time.Minute)
		s.LastActive = Instant(-5 * time.Minute)
		if err := h.Restore(s); err != nil {
			t.Fatal(err)
		}

		time.Sleep(5 * time.Minute)
		synctest.Wait()
		if ended := h.endings(); len(ended) != 1 {
			t.Errorf("%d sessions have ended at the idle timeout, want 1", len(ended))
		}
	})
}

func TestLogoutEndsASessionOfAnEarlierBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const longerUptime = OriginTime(24 * time.Hour)
		h := newHarness(t)
		s := newHarness(t).create(t, 1, time.Hour, 0)
		s.Born += longerUptime
		s.Ends += longerUptime

		s.MoveToThisBoot()
		if err := h.Restore(s); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute)
		h.mustRaise(t, Cutoff{Issuer: s.Identity.Issuer, Subject: s.Identity.Subject,
			Before: OriginTime(h.clock.Boot()), End: End{Reason: ReasonLogout}})
		if h.Count() != 0 {
			t.Error("the session is still live")
		}
	})
}

func TestOverdueSessionWaitsForNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, r, cuts := newCutOffTable(t, 0)
		overdue := func() {
			if err := h.Overdue(r.ID, time.Minute, End{Reason: ReasonUnvalidated}); err != nil {
				t.Fatal(err)
			}
		}
		h.attach(t, Session{ID: r.ID})
		time.Sleep(10 * time.Minute)
		overdue()
		if cut := <-cuts; len(cut.Conns) != 1 {
			t.Errorf("cut: %+v", cut)
		}

		restarted := newHarness(t, func(cfg *TableConfig) { cfg.Clock = h.cfg.Clock })
		saved, _ := h.store.get(r.ID)
		if err := restarted.Restore(saved); err != nil {
			t.Fatal(err)
		}
		restarted.wantLookup(t, r.ID, ErrSuspended)
		restarted.NotOverdue(r.ID)
		restarted.wantLookup(t, r.ID, nil)

		r.Validated += OriginTime(5 * time.Minute) // still too old
		h.merge(t, r)
		h.wantLookup(t, r.ID, ErrSuspended)

		r.Validated += OriginTime(5 * time.Minute)
		h.merge(t, r)
		h.SetInformedUntil(Forever)
		overdue() // the caller has looked before the news came
		h.wantLookup(t, r.ID, nil)

		time.Sleep(2 * time.Minute)
		overdue()
		if e := h.endings(); len(e) != 1 || e[0].Session.Ended.Reason != ReasonUnvalidated {
			t.Errorf("ends: %+v", e)
		}
	})
}
