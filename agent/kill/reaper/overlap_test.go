// SPDX-License-Identifier: Apache-2.0

//go:build linux

package reaper

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/bpf/procmark"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
)

// interruptedKernel calls interrupt right after it reads records, and right before it deletes one.
type interruptedKernel struct {
	*fakemarks.Kernel
	interrupt func()
}

func (k *interruptedKernel) Login(id uint64) (procmark.Login, bool, error) {
	defer k.interrupt()
	return k.Kernel.Login(id)
}

func (k *interruptedKernel) Logins() ([]procmark.Login, error) {
	defer k.interrupt()
	return k.Kernel.Logins()
}

func (k *interruptedKernel) Delete(id uint64) error {
	k.interrupt()
	return k.Kernel.Delete(id)
}

// withOverlappingKill runs a test during which ann's login loses a mark and is killed. That happens at the first call to
// the kernel during which another goroutine could do so.
func withOverlappingKill(t *testing.T, test func(*testing.T, rig)) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		now := func() session.Instant { return session.Instant(2*keepLost + time.Since(began)) }
		kernel := &interruptedKernel{Kernel: fakemarks.New()}
		r := rig{NewKeeper(kernel, now, slog.New(slog.DiscardHandler)), kernel.Kernel}
		_ = kernel.Put(ann, "box", nil)

		kernel.interrupt = func() {
			if r.reaper.mu.TryLock() {
				r.reaper.mu.Unlock()
				kernel.interrupt = func() {}
				kernel.Lose(ann)
				r.kill(t, ann)
			}
		}
		test(t, r)
	})
}

func TestALostMarkSurvivesAKillDuringACollection(t *testing.T) {
	withOverlappingKill(t, func(t *testing.T, r rig) {
		r.kernel.Lose(ann)
		before, _, _ := r.kernel.Login(ann)
		if r.isObsolete(before) {
			t.Error("the record would be deleted right after the kill")
		}
	})
}

func TestAListNeverPairsAnOutcomeWithAnOlderRecord(t *testing.T) {
	withOverlappingKill(t, func(t *testing.T, r rig) {
		list, err := r.list(false)
		if err != nil || len(list) != 1 || (list[0].Outcome != nil) != (list[0].Lost > 0) {
			t.Errorf("%+v, %v", list, err)
		}
	})
}

func TestADeletedLoginLeavesNoOutcome(t *testing.T) {
	withOverlappingKill(t, func(t *testing.T, r rig) {
		if err := r.deleteLocked(ann); err != nil {
			t.Fatal(err)
		}
		if _, begun := r.reaper.Outcome(ann); begun {
			t.Error("the outcome would stay forever")
		}
	})
}
