// SPDX-License-Identifier: Apache-2.0

//go:build linux

package kill

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/cluster/fanout/fanouttest"
	"github.com/curfew-proxy/curfew/agent/cluster/roster"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/statements"
)

func TestWhenALockIsARetry(t *testing.T) {
	for _, c := range []struct {
		length, after time.Duration
		other         roster.State // from a second after the first lock
		isRetry       bool
	}{
		{0, 24 * time.Hour, roster.Alive, true},
		{time.Hour, 59 * time.Second, roster.Alive, true},
		{time.Hour, time.Minute, roster.Alive, false},
		{0, 10 * time.Second, roster.Down, true},
		{0, time.Hour, roster.Down, false}, // that node may have lifted the lock
		{0, time.Hour, roster.Stopped, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var nodes fanouttest.Cluster
			nodes.Add("other", "other")
			x := withUsers(Config{Fanout: nodes.Add("self", "self")})
			lock := func() string {
				req := api.LockRequest{Subject: "bob", Reason: "alert", For: api.Seconds(c.length)}
				return unrecordedKill(t.Context(), x, req.Kill()).Lock.ID
			}

			first := lock()
			time.Sleep(time.Second)
			nodes.SetState("other", c.other)
			time.Sleep(c.after - time.Second)
			second := lock()

			time.Sleep(time.Hour)
			isStable := c.length > 0 || c.isRetry || lock() == second // a long outage adds only one lock
			if (second == first) != c.isRetry || !isStable {
				t.Errorf("%+v: %+v", c, x.Locks())
			}
		})
	}
}

func TestARetryReplacesALockThatAnotherNodeLifted(t *testing.T) {
	var nodes fanouttest.Cluster
	other := withUsers(Config{Fanout: nodes.Add("other", "other")})
	x := withUsers(Config{Fanout: nodes.Add("self", "self")})
	req := api.LockRequest{Subject: "bob", Reason: "alert"}.Kill()
	first := unrecordedKill(t.Context(), x, req).Lock

	unlock := (&session.Lock{ID: first.ID}).Unlock(other.Table.Origin(), other.Clock.Boot(),
		session.End{Reason: unlocked, At: time.Now()})
	if err := (&run{Executor: other}).raise(unlock); err != nil {
		t.Fatal(err)
	}
	other.Terminator.Statements = statements.New(statements.Config{Clock: other.Clock})
	other.Terminator.Statements.NoteFinished(statements.Entry{Key: "k", Count: 1,
		Owner: session.Session{Identity: session.Identity{Subject: "bob"}}})

	retry := unrecordedKill(t.Context(), x, req)
	second := retry.Lock
	if n := retry.StatementsMayHaveCommitted; n != 1 {
		t.Errorf("%d statements may have committed, want 1", n)
	}
	if third := unrecordedKill(t.Context(), x, req).Lock; third.ID != second.ID {
		t.Errorf("another retry returned lock %s, want %s", third.ID, second.ID)
	}

	if err := (&run{Executor: x}).raise(unlock); err != nil { // it arrives only now
		t.Fatal(err)
	}
	if locks := x.Locks(); len(locks) != 1 || locks[0].ID != second.ID {
		t.Errorf("the retry returned %+v, but the locks in force are %+v", second, locks)
	}
}

func TestLocksOnTheSameUnknownNameOverlap(t *testing.T) {
	lifted := []api.Lock{{Subject: "bob"}}
	if !overlaps(&api.Lock{Subject: "bob"}, lifted) || overlaps(&api.Lock{Subject: "carol"}, lifted) {
		t.Error("only the lock on the same name should remain")
	}
}
