// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

type clock struct{ session.Clock }

func (clock) Boot() session.Instant { return session.Instant(time.Now().UnixNano()) }

// rig is a list whose server gives one answer.
type rig struct {
	*List

	mu       sync.Mutex
	answer   error
	attempts int
	changes  []Change
}

func newRig(dir string) *rig {
	r := &rig{answer: errors.New("no answer")}
	r.List = New(Config{Clock: clock{}, Log: slog.New(slog.DiscardHandler), Dir: dir, SlotDir: dir,
		Changed: func(_ Entry, c Change) { r.changes = append(r.changes, c) },
		Stop: func(context.Context, Entry) (int, error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.attempts++
			return 1, r.answer
		}})
	return r
}

func entry(key, subject string) Entry {
	e := Entry{Key: key, Target: []byte("{}"),
		Count: 1}
	e.Owner.Identity.Subject = subject
	copy(e.Session[:], subject)
	return e
}

// wantKill checks the result of an order for a subject.
func (r *rig) wantKill(t *testing.T, subject string, since session.Instant, cancelled, left int) {
	t.Helper()
	gotCancelled, running := r.Stop(t.Context(), since,
		func(s *session.Session, _ api.RunningStatement) bool { return s.Identity.Subject == subject })

	gotLeft := 0
	for _, s := range running {
		gotLeft += s.Count
	}
	if gotCancelled != cancelled || gotLeft != left {
		t.Errorf("%.9s: %d cancelled and %d left, want %d and %d", subject, gotCancelled, gotLeft, cancelled, left)
	}
}

func (r *rig) wantChanges(t *testing.T, want ...Change) {
	t.Helper()
	if !slices.Equal(r.changes, want) {
		t.Errorf("changes %v, want %v", r.changes, want)
	}
}

func TestOnlyALaterOrderTriesAgain(t *testing.T) {
	r := newRig("")
	r.answer = nil
	r.Add(entry("a", "alice"), 5)

	r.wantKill(t, "bob", 6, 0, 0)
	r.wantKill(t, "alice", 5, 0, 1)
	r.wantKill(t, "alice", 6, 1, 0)

	r.Add(entry("a", "alice"), 5) // a late report
	r.wantChanges(t, Listed, Stopped)
}

func TestEntryExpiresUnlessTheServerListsIt(t *testing.T) {
	for answer, want := range map[error][]Change{ErrStillListed: {Listed}, errors.New("down"): {Listed, Expired}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig("")
			r.answer = answer
			r.Add(entry("a", "alice"), 0)
			go r.Run(t.Context())

			time.Sleep(Lifetime - time.Minute)
			r.wantKill(t, "alice", 0, 0, 1)
			time.Sleep(2 * time.Minute)
			synctest.Wait()
			r.wantChanges(t, want...)
			if r.attempts < 55 || r.attempts > 70 {
				t.Errorf("%d attempts in an hour", r.attempts)
			}
		})
	}
}

func TestOverflowIsNoSuccess(t *testing.T) {
	r := newRig("")
	for i := range maxPerPerson + 5 {
		r.Add(entry(fmt.Sprint("a", i), "alice"), 0)
	}
	r.wantKill(t, "alice", 0, 0, maxPerPerson+5)
	r.wantKill(t, "bob", 0, 0, 0)

	for i := range maxEntries - maxPerPerson - 1 {
		r.Add(entry(fmt.Sprint(i), fmt.Sprint(i)), 0)
	}
	r.Add(entry("b", "bob"), 0)
	r.Add(entry("c", "carol"), 0)
	r.wantKill(t, "bob", 0, 0, 2)
	if len(r.items) != maxEntries+1 {
		t.Errorf("%d entries", len(r.items))
	}
}

func TestEntriesReachTheNextProcess(t *testing.T) {
	dir := t.TempDir()
	old, next := newRig(dir), newRig(dir)
	old.Add(entry("a", "alice"), 0)
	old.Retire()
	old.Add(entry("b", "alice"), 0)
	next.wantKill(t, "alice", 1, 0, 2)

	old.End("a", 0)
	next.wantKill(t, "alice", 1, 0, 1)
	old.wantChanges(t, Listed)
	next.wantChanges(t, Listed, Ended)
}

func TestCrashLeavesOnlyBusyConnections(t *testing.T) {
	dir := t.TempDir()
	old, next := newRig(dir), newRig(dir)
	old.slots.dirs[0] = dir + "/missing/slots"
	long := strings.Repeat("x", 3*slotSize)
	for i := range 300 {
		slot, err := old.Watch(entry(fmt.Sprint(i), long))
		if err != nil {
			t.Fatal(err)
		}
		slot.SetBusy(i%3 != 0)
		if i%3 == 1 {
			slot.Free()
		}
	}

	silent := entry("0", long)
	silent.Target = nil
	silent.Why = WhyUnreported
	next.Add(silent, 0)
	next.wantKill(t, long, 0, 0, 0)

	old.slots.crash(t)
	next.wantKill(t, long, 0, 0, 100)
}

func (f *slotFile) crash(t *testing.T) {
	if err := syscall.Flock(int(f.file.Fd()), syscall.LOCK_UN); err != nil {
		t.Fatal(err)
	}
}
