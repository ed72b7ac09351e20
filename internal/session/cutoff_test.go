// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Regression test: an operator killed the sessions of a user on a node that was then removed. After that the user
// could not sign in any more at nodes that did not know its clock.
func TestCutoffOfAClockThatIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _, clock := newWrongTimebase(t)
		before, after := recordOf(clock, 2, time.Hour, 0), recordOf(clock, 3, time.Hour, 0)
		time.Sleep(time.Second)
		h.RestoreCutoff(Cutoff{Origin: Origin{Node: "gone", Boot: 9}, Before: 1 << 60, End: End{Reason: ReasonKilled}})
		h.merge(t, before)
		if _, err := h.ByID(before.ID); ReasonOf(err) != ReasonKilled {
			t.Errorf("a session that may be older than the cutoff: %v", err)
		}
		who := Session{Key: Key{1}, Identity: Identity{Subject: "user"}}
		if _, err := h.Create(who, time.Hour); !errors.Is(err, ErrCutoff) {
			t.Errorf("at the same instant: %v", err)
		}
		time.Sleep(time.Second)
		if _, err := h.Create(who, time.Hour); err != nil {
			t.Errorf("a later sign-in: %v", err)
		}
		after.Born = OriginTime(clock.Boot())
		h.merge(t, after)
		if _, err := h.ByID(after.ID); err != nil {
			t.Errorf("a later sign-in on another node: %v", err)
		}
	})
}

// Regression test: a node that is in no cluster read a cutoff of its earlier boot as one of this boot.
func TestCutoffOfAnEarlierBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		now := h.clock.Boot()
		h.RestoreCutoff(Cutoff{Before: OriginTime(now.Add(100 * time.Hour)), Learned: now.Add(-time.Minute), End: End{Reason: ReasonKilled}})
		h.create(t, 1, time.Hour, 0)
	})
}

// A cutoff of a provider's session ends the sessions that belong to it, also later ones, on every node. Other sessions live
// on.
func TestCutoffOfAProvidersSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 0)
		make := func(i int, key byte, issuer, sid string) (Session, error) {
			return c.tables[i].Create(Session{Key: Key{key}, Identity: Identity{Issuer: issuer, Subject: "user"}, SID: sid}, time.Hour)
		}
		var all []Session
		for n, of := range [][2]string{{"https://idp", "one"}, {"https://idp", "two"}, {"https://other", "one"}, {"https://idp", ""}} {
			s, err := make(0, byte(n+1), of[0], of[1])
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, s)
		}
		c.settle()
		w := Cutoff{Issuer: "https://idp", SID: "one", Origin: c.tables[0].self, Before: OriginTime(c.tables[0].clock.Boot()), Keep: time.Hour,
			End: End{Reason: ReasonProvider, At: time.Now()}}
		for _, table := range c.tables {
			if news, _, err := table.Raise(w); err != nil || !news {
				t.Fatal(news, err)
			}
			for n, s := range all {
				if _, err := table.ByID(s.ID); (ReasonOf(err) == ReasonProvider) != (n == 0) {
					t.Errorf("session %d: %v", n, err)
				}
			}
		}
		time.Sleep(time.Minute)
		if _, err := make(1, 9, "https://idp", "one"); !errors.Is(err, ErrCutoff) {
			t.Errorf("a new session of the ended provider's session: %v", err)
		}
		for _, bad := range []Cutoff{{SID: "one"}, {Issuer: "i", SID: "one", Subject: "s"}, {Issuer: "i"}, {Issuer: "i", SID: UnnamedSID}} {
			bad.Before, bad.End = 1, w.End
			if _, _, err := c.tables[0].Raise(bad); err == nil {
				t.Errorf("%+v was raised", bad)
			}
		}
	})
}

// A cutoff with UnnamedSID ends the older sessions of a user for which the provider reported no session of its own. Later
// sessions, and those with a SID, live on.
func TestCutoffOfUnnamedSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 0)
		make := func(key byte, issuer, subject, sid string) Session {
			s, err := c.tables[0].Create(Session{Key: Key{key}, Identity: Identity{Issuer: issuer, Subject: subject}, SID: sid}, time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		all := []Session{make(1, "https://idp", "user", ""), make(2, "https://idp", "user", "one"), make(3, "https://idp", "other", ""), make(4, "https://other", "user", "")}
		c.settle()
		time.Sleep(time.Second)
		w := Cutoff{Issuer: "https://idp", Subject: "user", SID: UnnamedSID, Origin: c.tables[0].self, Before: OriginTime(c.tables[0].clock.Boot()),
			End: End{Reason: ReasonProvider, At: time.Now()}}
		for i, table := range c.tables {
			if news, _, err := table.Raise(w); err != nil || !news {
				t.Fatal(news, err)
			}
			for n, s := range all {
				if _, err := table.ByID(s.ID); (ReasonOf(err) == ReasonProvider) != (n == 0) {
					t.Errorf("node %d, session %d: %v", i, n, err)
				}
			}
		}
		time.Sleep(time.Second)
		make(5, "https://idp", "user", "")
	})
}

// A cutoff for an address is extended to each person whose session it ends, whether that session was here already or
// arrives later. The extension must not reach the sessions that the cutoff spares.
func TestCutoffOfAnAddressKeepsSparingNamedSessions(t *testing.T) {
	for name, arrivesLater := range map[string]bool{"already here": false, "arrives later": true} {
		check := func(t *testing.T) {
			c := newCluster(t, 2, 0)
			c.cut[1] = arrivesLater
			origin, table := c.tables[0], c.tables[1]
			create := func(key byte, email, sid string) Session {
				user := Identity{Issuer: "https://idp", Subject: "user", Email: email}
				return kit.Must(origin.Create(Session{Key: Key{key}, Identity: user, SID: sid}, time.Hour))(t)
			}
			unnamed := create(1, "user@example.org", "")
			named := create(2, "user@example.org", "one")
			withoutAddress := create(3, "", "")
			c.settle()

			time.Sleep(time.Second)
			_, _, err := table.Raise(Cutoff{Issuer: "https://idp", Subject: EmailSubject("user@example.org"),
				SID: UnnamedSID, Origin: origin.self, Before: OriginTime(origin.clock.Boot()),
				End: End{Reason: ReasonProvider, At: time.Now()}})
			kit.Check(t, err)
			kit.Must(table.Merge(c.messages()))(t)
			c.settle()

			for _, s := range []Session{unnamed, withoutAddress} {
				if _, err := table.ByID(s.ID); ReasonOf(err) != ReasonProvider {
					t.Errorf("the unnamed session with the address %q: %v", s.Identity.Email, err)
				}
			}
			if _, err := table.ByID(named.ID); err != nil {
				t.Errorf("the named session: %v", err)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, check) })
	}
}

// A cutoff is deleted when no session can be older. A node that still has it cannot bring it back.
func TestCutoffsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 0)
		w := Cutoff{Issuer: "https://idp", Subject: "user", Origin: c.tables[0].self, Before: OriginTime(c.tables[0].clock.Boot()), Keep: time.Hour,
			End: End{Reason: ReasonProvider, At: time.Now()}}
		gone := w
		gone.Origin = Origin{Node: "gone", Boot: 7}
		for _, table := range c.tables {
			for _, w := range []Cutoff{w, gone} {
				if news, _, err := table.Raise(w); err != nil || !news {
					t.Fatal(news, err)
				}
			}
		}
		time.Sleep(59 * time.Minute)
		for i, table := range c.tables {
			if n := len(table.Cutoffs()); n != 2 && i == 1 { // the wall clock of node 0 is 90 minutes behind
				t.Errorf("node %d: %d cutoffs after 59 minutes", i, n)
			}
		}
		time.Sleep(3 * time.Hour)
		for i, table := range c.tables {
			if list := table.Cutoffs(); len(list) != 0 || table.cutoffs.count != 0 || len(table.cutoffs.byScope) != 0 {
				t.Errorf("node %d still has %+v", i, list)
			}
			for _, w := range []Cutoff{w, gone} {
				if news, _, err := table.Raise(w); err != nil || news {
					t.Errorf("node %d accepted a deleted cutoff again: %v, %v", i, news, err)
				}
			}
		}
	})
}

// A user who authenticated before a sign-out of all users cannot create a session after it.
func TestSessionOfAnEarlierAuthentication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		authenticated := OriginTime(h.clock.Boot())
		time.Sleep(time.Second)
		w := Cutoff{Subject: "user", Before: OriginTime(h.clock.Boot()), End: End{Reason: ReasonProvider, At: time.Now()}}
		if _, _, err := h.Raise(w); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		s := Session{Key: Key{1}, Identity: Identity{Subject: "user"}, Born: authenticated}
		if _, err := h.Create(s, time.Hour); !errors.Is(err, ErrCutoff) {
			t.Errorf("authenticated before: %v", err)
		}
		s.Born = OriginTime(h.clock.Boot().Add(-time.Millisecond))
		made, err := h.Create(s, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		if left := made.Until.Sub(h.clock.Boot()); left != time.Hour-time.Millisecond {
			t.Errorf("its time runs from its authentication: %v are left", left)
		}
	})
}

// Many cutoffs at the same time end only the sessions that they apply to, and do not need one pass over all sessions
// each.
func TestStormOfCutoffs(t *testing.T) {
	const users, each = 500, 4
	h := newHarness(t)
	for i := range users * each {
		key := Key{byte(i), byte(i >> 8), 1}
		if _, err := h.Create(Session{Key: key, Identity: Identity{Issuer: "https://idp", Subject: fmt.Sprint(i / each)}, SID: fmt.Sprint(i)}, time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	var storm sync.WaitGroup
	for i := range users {
		storm.Go(func() { // half by subject, half by one session of theirs
			w := Cutoff{Issuer: "https://idp", Subject: fmt.Sprint(i), Before: OriginTime(h.clock.Boot()), End: End{Reason: ReasonProvider, Message: fmt.Sprint(i), At: time.Now()}}
			want := each
			if i%2 == 1 {
				w.Subject, w.SID, want = "", fmt.Sprint(i*each), 1
			}
			_, endings, err := h.Raise(w)
			if err != nil || len(endings) != want {
				t.Errorf("cutoff %d: %d ended, %v", i, len(endings), err)
			}
			for _, e := range endings {
				if e.Session.Identity.Subject != fmt.Sprint(i) || e.Session.Ended.Message != fmt.Sprint(i) {
					t.Errorf("cutoff %d ended a session of %s", i, e.Session.Identity.Subject)
				}
			}
		})
	}
	storm.Wait()
	if n := h.Count(); n != users/2*(each-1) {
		t.Errorf("%d live", n)
	}
}

func BenchmarkStormOfCutoffs(b *testing.B) {
	const sessions, storm = 100_000, 1000
	table, err := NewTable(TableConfig{Clock: &driftClock{start: time.Now()}})
	if err != nil {
		b.Fatal(err)
	}
	for i := range sessions {
		s := Session{Key: Key{byte(i), byte(i >> 8), byte(i >> 16), 1}, Identity: Identity{Issuer: "https://idp", Subject: fmt.Sprint(i / 10)}}
		if _, err := table.Create(s, time.Hour); err != nil {
			b.Fatal(err)
		}
	}
	round := 0
	for b.Loop() {
		round++
		var all sync.WaitGroup
		for i := range storm {
			all.Go(func() {
				w := Cutoff{Issuer: "https://idp", Subject: fmt.Sprint(round*storm + i), Before: OriginTime(table.cfg.Clock.Boot()), End: End{Reason: ReasonProvider, At: time.Now()}}
				if _, _, err := table.Raise(w); err != nil {
					b.Error(err)
				}
			})
		}
		all.Wait()
	}
	b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*storm), "us/logout")
}

// Regression test: a machine's token from before the boot of this host made a session that other nodes refused.
func TestSessionOfAnAuthenticationBeforeTheBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 0)
		born := OriginTime(c.tables[0].clock.Boot().Add(-2 * time.Hour)) // it has been up for one
		if born >= 0 {
			t.Fatalf("born at %d", born)
		}
		made, err := c.tables[0].Create(Session{Key: Key{1}, Identity: Identity{Issuer: "https://idp", Subject: "user"}, Born: born}, 5*time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		c.settle()
		got, err := c.tables[1].ByID(made.ID)
		if err != nil || got.Born != born {
			t.Errorf("on another node: born at %d, %v", got.Born, err)
		}
	})
}
