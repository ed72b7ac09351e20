// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

func (r *rig) wantNotVisible(t *testing.T, want int) {
	t.Helper()
	got := 0
	for _, s := range r.NotVisible(func(*session.Session, api.RunningStatement) bool { return true }) {
		got += s.Count
	}
	if mayRun, _ := r.Summary(); got != want || mayRun != 0 {
		t.Errorf("%d are not visible, and %d may run; want %d and 0", got, mayRun, want)
	}
}

func notVisible(key string) Entry {
	e := entry(key, "ann")
	e.SetOutcome(ErrNotVisible)
	return e
}

func TestALateCancelLeavesAWarningThatOutlivesARestart(t *testing.T) {
	dir := t.TempDir()
	r := newRig(dir)
	r.Add(entry("k", "ann"), 0)
	r.answer = ErrNotVisible

	for _, r := range []*rig{r, newRig(dir)} {
		r.wantKill(t, "ann", 1, 0, 0)
		r.wantNotVisible(t, 1)
	}
	if !slices.Equal(r.changes, []Change{Listed, NotVisible}) {
		t.Errorf("changes: %v", r.changes)
	}
}

func TestManyWarningsMakeNoAlarm(t *testing.T) {
	r := newRig("")
	for i := range maxPerPerson + 1 {
		r.Add(notVisible(fmt.Sprint(i)), 0)
	}
	r.wantKill(t, "ann", 1, 0, 0)
	r.wantNotVisible(t, maxPerPerson+1)
}

func TestAnOldProcessGoesOnListening(t *testing.T) {
	dir := t.TempDir()
	old := newRig(dir)
	for i, key := range []string{"closed", "cleared"} {
		e := entry(key, "ann")
		e.Connection = uint64(i)
		e.Awaited = true
		old.Add(e, 0)
	}
	old.Retire()

	next := newRig(dir)
	next.wantKill(t, "ann", 0, 0, 2)
	next.Clear([]uint64{1}, api.Caller{}, "checked")
	if !old.Renew("closed") || old.Renew("cleared") {
		t.Error("the old process does not know which entry is left")
	}

	old.Update(notVisible("closed"))
	old.Update(entry("cleared", "ann"))
	next.wantKill(t, "ann", 0, 0, 0)
	next.wantNotVisible(t, 1)
}

func TestOnlyLostSlotsMakeStatementsUnknown(t *testing.T) {
	for name, c := range map[string]struct{ used, stopped, rebooted, emptied, unknown bool }{
		"a power cut":                  {used: true, rebooted: true, unknown: true},
		"a container that is replaced": {used: true, emptied: true, unknown: true},
		"a crash":                      {used: true},
		"a reboot in order":            {used: true, stopped: true, rebooted: true, emptied: true},
		"a power cut without database": {rebooted: true, emptied: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			first := newRig(dir)
			if c.used {
				first.markInUse()
			}
			if c.stopped {
				first.Close()
			}
			if c.emptied {
				_ = os.Remove(filepath.Join(dir, canaryFile))
			}

			for _, want := range []bool{c.unknown, c.unknown, false} { // restarts neither end nor prolong the hour
				next := newRig(dir)
				if c.rebooted {
					next.cfg.BootID = "second"
				}
				if until := next.UnknownUntil(); until.IsZero() == want {
					t.Errorf("%s: at %v, unknown until %v", name, time.Now(), until)
				}
				next.Close()
				time.Sleep(Lifetime * 2 / 3)
			}
		})
	}
}
