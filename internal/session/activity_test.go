// SPDX-License-Identifier: Apache-2.0

package session

import (
	"testing"
	"testing/synctest"
	"time"
)

// aliveEverywhere fails if a node refuses the session.
func (c *cluster) aliveEverywhere(t *testing.T, id ID) {
	t.Helper()
	synctest.Wait()
	for i, table := range c.tables {
		if _, err := table.ByID(id); err != nil {
			t.Fatalf("cut on node %d while it was used: %v", i, err)
		}
	}
}

// Regression test: activity was published only if the connection still existed in the last quarter of the idle
// timeout. So other nodes ended sessions that were used for one short command at a time.
func TestActivityOfShortConnectionsIsPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 100*time.Millisecond)
		s := c.tables[0].create(t, 1, 48*time.Hour, 10*time.Minute)
		c.settle()
		for range 50 {
			time.Sleep(4 * time.Minute)
			conn := NewConnection(s.ID)
			if _, _, err := c.tables[2].Attach(conn); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			c.tables[2].Detach(conn)
			c.aliveEverywhere(t, s.ID)
		}
		if n := len(c.messages()); n > 1+50 {
			t.Errorf("%d messages for a sign-in and 50 uses", n)
		}
		time.Sleep(11 * time.Minute)
		c.settle()
		c.ended(t, s.ID, ReasonIdle)
	})
}

func TestBusySessionIsReportedTenTimesInItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 10*time.Millisecond)
		s := c.tables[0].create(t, 1, time.Hour, 10*time.Minute)
		conn := c.tables[0].attach(t, s)
		for range 600 {
			time.Sleep(time.Second)
			conn.Activity.NoteUse()
			c.tables[0].Detach(c.tables[0].attach(t, s))
		}

		if reports := len(c.messages()) - 1; reports < 9 || reports > 11 {
			t.Errorf("%d reports of 1,200 uses", reports)
		}
	})
}

// Regression test: activity in the last quarter of the idle timeout was not published, and other nodes ended the
// session.
func TestActivityWithinTheLastQuarterIsPublished(t *testing.T) {
	for name, use := range map[string]func(c *cluster, conn *Connection){
		"an attach": func(*cluster, *Connection) {},
		"a request": func(_ *cluster, conn *Connection) { time.Sleep(30 * time.Second); conn.Activity.NoteClient(1) },
		"a detach": func(c *cluster, conn *Connection) {
			conn.Activity.NoteClient(1)
			time.Sleep(30 * time.Second)
			c.tables[2].Detach(conn)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, 100*time.Millisecond)
				s := c.tables[0].create(t, 1, 48*time.Hour, 10*time.Minute)
				c.settle()
				time.Sleep(9 * time.Minute)
				conn := NewConnection(s.ID)
				if _, _, err := c.tables[2].Attach(conn); err != nil {
					t.Fatal(err)
				}
				use(c, conn)
				time.Sleep(9 * time.Minute)
				c.aliveEverywhere(t, s.ID)
			})
		})
	}
}

// Regression test: a node that had been suspended for longer than the idle timeout ended all sessions, also those
// that were in use on other nodes.
func TestSuspendedNodeEndsNoSessionInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, 100*time.Millisecond)
		used, idle := c.tables[0].create(t, 1, 48*time.Hour, 10*time.Minute), c.tables[0].create(t, 2, 48*time.Hour, 10*time.Minute)
		c.settle()
		conn := NewConnection(used.ID)
		if _, _, err := c.tables[2].Attach(conn); err != nil {
			t.Fatal(err)
		}
		conn.Activity.Follow(true)
		conn.Activity.SetPending(true) // a request that takes hours: active all the time
		old := map[ID]Session{}
		for _, id := range []ID{used.ID, idle.ID} {
			old[id], _ = c.tables[1].store.get(id)
		}
		time.Sleep(time.Hour)
		// Node 1 starts again with its state from an hour ago.
		back := newHarness(t, func(cfg *TableConfig) {
			cfg.Clock, cfg.Timebase, cfg.Peers = c.tables[1].cfg.Clock, c.tables[1].cfg.Timebase, &hooks{}
		})
		back.SetIdleGrace(time.Second)
		back.SetInformedUntil(0)
		for _, s := range old {
			if err := back.Restore(s); err != nil {
				t.Fatal(err)
			}
		}
		back.fire()
		time.Sleep(time.Minute)
		if _, err := back.ByID(used.ID); err == nil {
			t.Error("it accepts a session that may have ended by its idle timeout")
		}
		for _, r := range back.Records([]ID{used.ID, idle.ID}) {
			if r.Revoked != nil {
				t.Errorf("it ends a session although it does not know the activity of the last hour: %+v", r.Revoked)
			}
		}
		if _, err := back.Merge(c.tables[2].Records([]ID{used.ID})); err != nil {
			t.Fatal(err)
		}
		if _, err := back.ByID(used.ID); err != nil {
			t.Errorf("refused although the activity is known: %v", err)
		}
		back.SetInformedUntil(Forever)
		synctest.Wait()
		if r := back.Records([]ID{idle.ID}); len(r) != 1 || r[0].Revoked == nil {
			t.Errorf("the session that is idle on all nodes has not ended: %+v", r)
		}
	})
}

// Regression test: other nodes did not learn of activity just before a node was stopped.
func TestActivityIsPublishedBeforeAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 10*time.Millisecond)
		s := c.tables[0].create(t, 1, time.Hour, 10*time.Minute)
		conn := c.tables[0].attach(t, s)
		time.Sleep(5 * time.Minute)
		conn.Activity.NoteClient(1)
		conn.Activity.NoteUpstream(1)
		c.tables[0].Detach(conn)
		c.tables[0].PublishActivity()
		c.settle()
		c.mu.Lock()
		c.cut[0] = true
		c.mu.Unlock()
		time.Sleep(9 * time.Minute)
		if _, err := c.tables[1].ByID(s.ID); err != nil {
			t.Errorf("nine minutes after its last use: %v", err)
		}
		if saved, _ := c.tables[0].store.get(s.ID); saved.Published == 0 {
			t.Error("the published activity is not saved")
		}
	})
}

// A browser opens connections and waits for answers by itself.
func TestPassiveConnectionIsNoActivity(t *testing.T) {
	for waiting, lasts := range map[int32]time.Duration{0: 10 * time.Minute, 1: 26 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 100*time.Millisecond)
			s := c.tables[0].create(t, 1, 48*time.Hour, 10*time.Minute)
			time.Sleep(6 * time.Minute)
			conn := NewConnection(s.ID)
			conn.Passive = true
			conn.Activity.Follow(true)
			if _, _, err := c.tables[0].Attach(conn); err != nil {
				t.Fatal(err)
			}
			if conn.Activity.AddWaiting(waiting); waiting > 0 {
				conn.Activity.NoteUse()
			}
			time.Sleep(lasts - 7*time.Minute)
			c.aliveEverywhere(t, s.ID)
			time.Sleep(2 * time.Minute)
			c.settle()
			c.ended(t, s.ID, ReasonIdle)
		})
	}
}

// The kernel keeps the entry of a session after its last connection, and refuses the next one after its deadline.
func TestTouchWithoutConnectionsMovesTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		s := h.create(t, 1, time.Hour, 10*time.Minute)
		time.Sleep(time.Minute)
		if h.Touch(s.ID, h.clock.Boot()); h.moved != 1 {
			t.Errorf("OnMove was called %d times", h.moved)
		}
	})
}

func TestActivityAtAnotherNodeMovesTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		r, _ := h.RecordOf(h.create(t, 1, time.Hour, 10*time.Minute).Key)
		time.Sleep(time.Minute)
		r.Active = OriginTime(h.clock.Boot())
		if _, err := h.Merge([]Record{r}); err != nil || h.moved != 1 {
			t.Errorf("OnMove was called %d times; %v", h.moved, err)
		}
	})
}

func TestLateNewsOfOlderActivityDoesNotMoveTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		s := h.create(t, 1, time.Hour, 10*time.Minute)
		r, _ := h.RecordOf(s.Key)

		time.Sleep(time.Second)
		r.Active = OriginTime(h.clock.Boot())

		time.Sleep(time.Second)
		h.Touch(s.ID, h.clock.Boot())
		before, _ := h.ByID(s.ID)

		if _, err := h.Merge([]Record{r}); err != nil {
			t.Fatal(err)
		}
		if after, err := h.ByID(s.ID); err != nil || after.IdleUntil != before.IdleUntil {
			t.Errorf("the idle deadline has moved from %v to %v: %v", before.IdleUntil, after.IdleUntil, err)
		}
	})
}
