// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestEmptyListRestsUntilItGetsAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wakeUps atomic.Int64
		r := newRig("")
		r.answer = nil
		r.cfg.Alone = func() bool {
			wakeUps.Add(1)
			return true
		}
		go r.Run(t.Context())

		time.Sleep(time.Hour)
		if n := wakeUps.Load(); n > 100 {
			t.Errorf("%d wake-ups in an hour", n)
		}

		r.Add(entry("a", "alice"), 0)
		time.Sleep(firstPause)
		synctest.Wait()
		r.wantChanges(t, Listed, Stopped)
	})
}

func TestListDoesNotRestBesideAnOldProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		old := newRig(dir)
		old.Retire()

		next := newRig(dir)
		next.answer = nil
		next.cfg.Alone = func() bool { return false }
		go next.Run(t.Context())

		time.Sleep(2 * restAfter)
		old.Add(entry("a", "alice"), 0)
		time.Sleep(3 * firstPause)
		synctest.Wait()
		next.wantChanges(t, Listed, Stopped)
	})
}
