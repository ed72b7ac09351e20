// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/replication/wire"
	"github.com/curfew-proxy/curfew/agent/session"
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
			if got := here.engine.Confirm(ctx, since); !slices.Equal(got, want) {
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

// An end that did not fit into an outbox is not confirmed. That does not fail a kill, which delivers its ends itself.
func TestConfirmAfterAnOverflow(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newSim(t, 2, nil)
		s.ready(t)
		e := s.nodes["n0"].engine
		since, o := e.cfg.Clock.Boot(), e.peer("n1").outbox
		for range limits[classUrgent] + 1 { // due later, so that none is sent
			o.put(sessionKey(session.NewID()), item{kind: wire.Item_REVOKE}, since.Add(time.Hour), nil, nil)
		}
		if got := e.Confirm(t.Context(), since); len(got) != 1 {
			t.Errorf("unconfirmed ends: %v", got)
		}
		if got := e.ConfirmCutoffs(t.Context(), since); len(got) != 0 {
			t.Errorf("unconfirmed cutoffs: %v", got)
		}
	})
}
