// SPDX-License-Identifier: Apache-2.0

package session

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

const watchedTimeout = time.Hour

// watchedUser has a session with the default idle timeout. Her computer was last used at its start.
type watchedUser struct {
	t     *testing.T
	table *Table
	id    ID
	input Instant
}

func (u *watchedUser) now() Instant { return u.table.cfg.Clock.Boot() }

// connect returns a new connection, or nil if the session has ended.
func (u *watchedUser) connect() *Connection {
	c := NewConnection(u.id)
	c.Service = "db"
	c.Activity.Watch(u.input)
	c.Activity.Follow(true)
	if _, _, err := u.table.Attach(c); err != nil {
		return nil
	}
	return c
}

// statement does what the relay does for a statement and its answer.
func statement(c *Connection, takes time.Duration, answer int) {
	c.Activity.NoteClient(50)
	c.Activity.SetPending(true)
	c.Activity.NoteUse()
	time.Sleep(takes)
	c.Activity.NoteUpstream(answer)
	c.Activity.SetPending(false)
	c.Activity.NoteUse()
}

// repeat calls step for a time, with a pause before each call.
func repeat(total, pause time.Duration, step func()) {
	for start := time.Now(); time.Since(start) < total; {
		time.Sleep(pause)
		step()
	}
}

func TestWhatHoldsTheSessionOfAWatchedConnection(t *testing.T) {
	const afterTheEnd = watchedTimeout + time.Minute

	for _, c := range []struct {
		name  string
		stays bool
		play  func(u *watchedUser)
	}{
		{"a poll", false, func(u *watchedUser) {
			c := u.connect()
			repeat(afterTheEnd, 2*time.Second, func() { statement(c, time.Second, 4<<10) })
		}},
		{"a pool that renews its connections", false, func(u *watchedUser) {
			repeat(afterTheEnd, 29*time.Minute, func() { u.connect() })
		}},
		{"a connection just before the end", false, func(u *watchedUser) {
			time.Sleep(watchedTimeout - time.Second)
			statement(u.connect(), 0, 100)
			time.Sleep(time.Minute)
		}},
		{"statements of nine seconds", false, func(u *watchedUser) {
			c := u.connect()
			repeat(afterTheEnd, time.Millisecond, func() { statement(c, 9*time.Second, 100) })
		}},
		{"a statement whose client has left", false, func(u *watchedUser) {
			time.Sleep(50 * time.Minute)
			c := u.connect()
			c.Activity.SetPending(true)
			time.Sleep(time.Second)
			u.table.Detach(c)
			time.Sleep(11 * time.Minute)
		}},
		{"a long poll", false, func(u *watchedUser) {
			c := u.connect()
			c.Activity.AddWaiting(1)
			repeat(afterTheEnd, time.Minute, c.Activity.NoteUse)
		}},
		{"a feed beside a poll", false, func(u *watchedUser) {
			c := u.connect()
			repeat(afterTheEnd, 2*time.Second, func() {
				c.Activity.NoteUpstream(100 << 10)
				c.Activity.NoteFeed()
				statement(c, 0, 100)
			})
		}},

		{"input", true, func(u *watchedUser) {
			u.connect()
			repeat(3*time.Hour, 59*time.Minute, func() { u.table.NoteInput(u.id, "db", u.now()) })
		}},
		{"input before short connections", true, func(u *watchedUser) {
			repeat(3*time.Hour, 30*time.Minute, func() {
				u.input = u.now().Add(-10 * time.Second)
				u.table.Detach(u.connect())
			})
		}},
		{"a long statement", true, func(u *watchedUser) {
			statement(u.connect(), 3*time.Hour, 100)
			time.Sleep(59 * time.Minute)
		}},
		{"a long statement that begins late", true, func(u *watchedUser) {
			c := u.connect()
			time.Sleep(watchedTimeout - 20*time.Second)
			statement(c, time.Second, 100)
			statement(c, 3*time.Hour, 100)
		}},
		{"a transfer", true, func(u *watchedUser) {
			c := u.connect()
			repeat(3*time.Hour, time.Second, func() { statement(c, 0, 5<<10) })
		}},
		{"one large answer", true, func(u *watchedUser) {
			c := u.connect()
			time.Sleep(59 * time.Minute)
			statement(c, time.Second, 256<<10)
			time.Sleep(59 * time.Minute)
		}},
	} {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprint(c.name, " on ", nodes), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cluster := newCluster(t, nodes, 100*time.Millisecond)
					if nodes == 1 { // a table without a cluster looks at its connections less often
						cluster.tables[0] = newHarness(t)
					}
					s := cluster.tables[0].create(t, 1, 48*time.Hour, watchedTimeout)
					u := &watchedUser{t: t, table: cluster.tables[nodes-1].Table, id: s.ID}
					u.input = u.now()
					cluster.settle()

					c.play(u)

					if c.stays {
						cluster.aliveEverywhere(t, s.ID)
						time.Sleep(afterTheEnd)
					}
					cluster.settle()
					cluster.ended(t, s.ID, ReasonIdle)
				})
			})
		}
	}
}

func TestWatchedConnectionKeepsItsTrafficForTheServicesTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newCluster(t, 1, 0).tables[0]
		s := table.create(t, 1, 48*time.Hour, watchedTimeout)
		u := &watchedUser{t: t, table: table.Table, id: s.ID}
		u.input = u.now()
		used, unused := u.connect(), u.connect()

		time.Sleep(time.Minute)
		input := u.now()
		table.NoteInput(s.ID, "db", input)
		time.Sleep(time.Minute)
		statement(used, 0, 100)

		if last := used.Activity.Latest(u.now(), 0); last != u.now() {
			t.Errorf("the used connection is idle for %v", u.now().Sub(last))
		}
		if last := unused.Activity.Latest(u.now(), 0); last != 0 {
			t.Errorf("input counts as traffic of a connection, %v ago", u.now().Sub(last))
		}
		if last := table.ActivityOf(s, used); last != input {
			t.Errorf("views show activity %v ago, and not the input", u.now().Sub(last))
		}
	})
}

// A laptop that has slept can report input from the time in which its session was alive.
func TestLateInputRevivesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newCluster(t, 3, 100*time.Millisecond)
		table := cluster.tables[0]
		s := table.create(t, 1, 48*time.Hour, watchedTimeout)

		time.Sleep(watchedTimeout + time.Minute)
		table.NoteInput(s.ID, "db", table.cfg.Clock.Boot().Add(-30*time.Minute))

		cluster.settle()
		cluster.ended(t, s.ID, ReasonIdle)
	})
}

// A node that is cut off suspends an idle session, and does not end it. She wakes her computer then.
func TestInputLiftsNoSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, r, cuts := newCutOffTable(t, time.Minute)
		h.attach(t, Session{ID: r.ID})
		<-cuts

		time.Sleep(time.Minute)
		h.NoteInput(r.ID, "db", h.cfg.Clock.Boot())
		h.wantLookup(t, r.ID, ErrSuspended)
	})
}

// During an upgrade, the table has only a stand-in for each connection of the old process.
func TestStandInOfAWatchedConnection(t *testing.T) {
	for takes, stays := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		synctest.Test(t, func(t *testing.T) {
			cluster := newCluster(t, 1, 0)
			s := cluster.tables[0].create(t, 1, 48*time.Hour, watchedTimeout)
			u := &watchedUser{t: t, table: cluster.tables[0].Table, id: s.ID}
			u.input = u.now()
			standIn := u.connect()

			old := NewConnection(s.ID)
			old.Activity.Now = u.now
			old.Activity.Watch(u.input)
			old.Activity.Follow(true)

			time.Sleep(50 * time.Minute)
			statement(old, takes, 100)
			standIn.Activity.Mirror(old.Activity.State())
			time.Sleep(20 * time.Minute)

			if _, err := u.table.ByID(s.ID); (err == nil) != stays {
				t.Errorf("after a statement of %v: %v", takes, err)
			}
		})
	}
}
