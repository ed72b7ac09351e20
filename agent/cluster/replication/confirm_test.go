// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/cluster/replication/wire"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Confirm returns when a cutoff is on the disks of all nodes. It names a node that did not get it, also if that is back.
func TestConfirm(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, nil)
		s.ready(t)
		here, slow := s.nodes["n0"], s.nodes["n1"]
		raise := func(key byte) (session.Session, session.Instant) {
			v := s.create(t, "n0", key, time.Hour, 0)
			time.Sleep(time.Second)
			since := here.clock.Boot()
			_, err := here.engine.Raise(session.Cutoff{Subject: v.Identity.Subject, Origin: here.engine.self,
				Before: session.OriginTime(since), End: session.End{Reason: session.ReasonKilled}})
			if err != nil {
				t.Fatal(err)
			}
			return v, since
		}
		confirm := func(since session.Instant, want ...string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if got := here.engine.Confirm(ctx, since, session.Forever); !slices.Equal(got, want) {
				t.Errorf("unconfirmed: %v, want %v", got, want)
			}
		}
		slow.store.takes(300 * time.Millisecond)
		v, since := raise(1)
		confirm(since)
		slow.store.mu.Lock()
		if slow.store.sessions[v.ID].Ended == nil || len(slow.store.cutoffs) == 0 {
			t.Error("confirmed before the end was stored")
		}
		slow.store.mu.Unlock()

		s.setDeaf("n2", true)
		_, since = raise(2)
		confirm(since, "n2")
		s.setDeaf("n2", false)

		s.parts(map[string]int{"n2": 1})
		_, since = raise(3)
		confirm(since, "n2")
		s.parts(map[string]int{})
		confirm(since, "n2")
	})
}

// An end that did not fit into an outbox does not fail a kill, which delivers its ends itself.
func TestConfirmAfterAnOverflow(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 2, nil)
		s.ready(t)
		e := s.nodes["n0"].engine
		since, o := e.cfg.Clock.Boot(), e.peer("n1").outbox
		for range limits[classUrgent] + 1 { // due later, so that none is sent
			o.put(sessionKey(session.NewID()), item{kind: wire.Item_REVOKE}, since.Add(time.Hour), nil, nil)
		}
		if got := e.Confirm(t.Context(), since, session.Forever); len(got) != 0 {
			t.Errorf("unconfirmed cutoffs: %v", got)
		}
	})
}

// raiseFor raises a cutoff for a subject.
func raiseFor(t *testing.T, e *Engine, subject string) {
	t.Helper()
	_, err := e.Raise(session.Cutoff{Subject: subject, Origin: e.self,
		Before: session.OriginTime(e.cfg.Clock.Boot()), End: session.End{Reason: session.ReasonKilled}})
	if err != nil {
		t.Fatal(err)
	}
}

// An order whose time is up looks only once. Nodes that are busy with later orders then are healthy all the same.
func TestConfirmUntilIgnoresLaterOrders(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, nil)
		s.ready(t)
		ids := s.createMany(t, minBulk)
		e := s.nodes["n0"].engine

		since := e.cfg.Clock.Boot()
		raiseFor(t, e, "alice")
		until := e.cfg.Clock.Boot()

		time.Sleep(KillTimeout)
		s.setDeaf("n1", true)
		s.setDeaf("n2", true)
		raiseFor(t, e, "bob")
		s.nodes["n0"].announce(t, ids)

		timedOut, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		if got := e.Confirm(timedOut, since, until); len(got) != 0 {
			t.Errorf("unconfirmed: %v", got)
		}
		if got := e.Confirm(timedOut, since, e.cfg.Clock.Boot()); len(got) != 2 {
			t.Errorf("only %v lack the later orders", got)
		}
	})
}

// A later order can take the place of an item in the outbox. The earlier order must then wait for the new item.
func TestConfirmUntilWaitsForAReplacement(t *testing.T) {
	cutoff := func(t *testing.T, e *Engine, v session.Session) { raiseFor(t, e, v.Identity.Subject) }
	end := func(t *testing.T, e *Engine, v session.Session) {
		if _, err := e.cfg.Table.End(v.ID, session.End{Reason: session.ReasonKilled}); err != nil {
			t.Fatal(err)
		}
	}
	kill := func(t *testing.T, e *Engine, v session.Session) { e.Kill(t.Context(), []session.ID{v.ID}) }

	for name, test := range map[string]struct {
		first, later func(*testing.T, *Engine, session.Session)
	}{
		"a cutoff by the next": {cutoff, cutoff},
		"an end by a kill":     {end, kill},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				s := newSim(t, 2, nil)
				s.ready(t)
				e := s.nodes["n0"].engine
				v := s.create(t, "n0", 1, time.Hour, 0)
				time.Sleep(time.Second)
				s.setDeaf("n1", true)

				since := e.cfg.Clock.Boot()
				test.first(t, e, v)
				until := e.cfg.Clock.Boot()

				time.Sleep(time.Second)
				test.later(t, e, v)

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if got := e.Confirm(ctx, since, until); !slices.Equal(got, []string{"n1"}) {
					t.Errorf("unconfirmed: %v, want n1", got)
				}
			})
		})
	}
}

// A sign-out can rely on the announcement of a kill that has just ended its session. If that fails, items follow.
func TestConfirmUntilWaitsForTheItemsOfAFailedAnnouncement(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 3, nil)
		s.ready(t)
		ids := s.createMany(t, minBulk)
		e := s.nodes["n0"].engine

		// An end inherits the time of a new session's item that still waits. That alone would hold up the confirmation.
		eventually(t, time.Second, "an empty outbox", func() bool { return e.peer("n1").outbox.length() == 0 })

		disk := s.nodes["n1"].store
		disk.mu.Lock()
		disk.broken = true
		disk.mu.Unlock()
		disk.takes(20 * time.Millisecond)

		s.nodes["n0"].announce(t, ids)
		now := e.cfg.Clock.Boot()

		ctx, cancel := context.WithTimeout(t.Context(), KillTimeout)
		defer cancel()
		if got := e.Confirm(ctx, now, now); !slices.Equal(got, []string{"n1"}) {
			t.Errorf("unconfirmed: %v, want n1", got)
		}
	})
}
