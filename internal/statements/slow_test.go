// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// withSlowCancel returns a list after the terminator has given up on a first cancel of alice.
func withSlowCancel(t *testing.T) *rig {
	r := newRig(t.TempDir())
	e := entry("a", "alice")
	slot, err := r.Watch(e) // the list completes the entry from there
	if err != nil {
		t.Fatal(err)
	}
	slot.SetBusy(true)

	e.CancelUntil = time.Now().Add(time.Minute)
	r.Begin(e)

	unreported := entry("a", "alice")
	unreported.Why = WhyUnreported
	unreported.Target = nil
	r.Add(unreported, 5)
	return r
}

func TestOnlyItsOwnOrderWaitsForASlowCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withSlowCancel(t)
		time.AfterFunc(3*time.Second, func() { r.End("a", 1) })

		r.wantKill(t, "bob", 5, 0, 0)
		r.wantKill(t, "alice", 0, 0, 1) // a dry run
		r.wantKill(t, "alice", 5, 1, 0)
	})
}

func TestACancelBetweenTwoQuestionsCountsOnce(t *testing.T) {
	r := withSlowCancel(t)
	r.End("a", 1)

	r.wantKill(t, "bob", 5, 0, 0)
	r.wantKill(t, "alice", clock{}.Boot()+1, 0, 0) // a later order
	r.wantKill(t, "alice", 5, 1, 0)
	r.wantKill(t, "alice", 5, 0, 0)
}

func TestNobodyWaitsForACancelThatHasFailed(t *testing.T) {
	r := withSlowCancel(t)
	running := []api.RunningStatement{entry("a", "alice").RunningStatement}
	if !r.Cancelling(running) {
		t.Fatal("the cancel is not under way")
	}

	r.CancelFailed("a", errors.New("refused"))
	if r.Cancelling(running) {
		t.Error("the cancel is still under way")
	}
}

func TestOnlyADeadProcessGetsHelpWithItsFirstCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		old := newRig(dir)
		old.Retire()
		e := entry("a", "alice")
		e.Awaited = true
		e.CancelUntil = time.Now().Add(time.Hour)
		old.Add(e, 0)

		r := newRig(dir)
		var isDead atomic.Bool
		r.cfg.Alone = isDead.Load
		go func() { _ = r.Run(t.Context()) }() // the bubble waits for it

		for range 2 {
			time.Sleep(3 * firstPause)
			synctest.Wait()
			if retried := r.attempts > 0; retried != isDead.Load() {
				t.Errorf("the old process is dead: %t; %d retries", isDead.Load(), r.attempts)
			}
			isDead.Store(true)
		}
	})
}

// The terminator and the relay both list a slow cancel after a second, and a kill can read the files in between.
func TestAProcessKeepsWaitingForItsOwnFirstCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t.TempDir())
		r.cfg.Alone = func() bool { return true }
		go func() { _ = r.Run(t.Context()) }() // the bubble waits for it

		e := entry("a", "alice")
		e.Awaited = true
		e.CancelUntil = time.Now().Add(time.Hour)
		r.Begin(e)

		unreported := entry("a", "alice")
		unreported.Target = nil
		unreported.Why = WhyUnreported
		r.Add(unreported, 0)
		r.entries()
		r.Add(e, 0)

		time.Sleep(3 * firstPause)
		synctest.Wait()
		if !r.Cancelling([]api.RunningStatement{e.RunningStatement}) || r.attempts > 0 {
			t.Errorf("the first cancel no longer counts as under way; %d retries", r.attempts)
		}
	})
}

func TestASlowCancelOfAnOldProcessCountsAsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		old := newRig(dir)
		old.Retire()
		e := entry("a", "alice")
		e.Awaited = true
		e.CancelUntil = time.Now().Add(time.Hour)
		old.Add(e, 0)

		r := newRig(dir)
		r.wantKill(t, "alice", 0, 0, 1)
		old.End("a", 1)
		r.wantKill(t, "alice", 5, 1, 0)

		if len(r.finished) > 0 {
			t.Error("the statement may have committed")
		}
	})
}

func TestTheTerminatorCanBeFirstToSeeTheEndOfAnOldCancel(t *testing.T) {
	for _, endsFirst := range []bool{true, false} {
		dir := t.TempDir()
		old := newRig(dir)
		old.Retire()
		old.Add(entry("a", "alice"), 0)

		r := newRig(dir)
		unreported := entry("a", "alice")
		unreported.Why = WhyUnreported
		if endsFirst {
			old.End("a", 1)
		}
		r.Add(unreported, 5)
		if !endsFirst {
			old.End("a", 1)
		}
		r.End("a", 0) // the late report leaves the count to the list

		r.wantKill(t, "alice", 5, 1, 0)
		if len(r.finished) > 0 {
			t.Errorf("ends first: %t; the statement may have committed", endsFirst)
		}
	}
}

// The statement ends, and its relay reports that just after the terminator has listed it.
func TestAnIdleSlotWaitsForTheRelaysReport(t *testing.T) {
	r := newRig(t.TempDir())
	e := entry("a", "alice")
	e.CancelUntil = time.Now().Add(time.Hour)
	slot, err := r.Watch(e)
	if err != nil {
		t.Fatal(err)
	}
	defer slot.Free()
	r.Begin(e)

	e.Target = nil
	e.Why = WhyUnreported
	r.Add(e, 0)
	r.entries()
	r.End("a", 1)

	if want := []Change{Listed, Stopped}; !slices.Equal(r.changes, want) {
		t.Errorf("changes: %v, want %v", r.changes, want)
	}
}
