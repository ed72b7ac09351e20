// SPDX-License-Identifier: Apache-2.0

package session

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// The terminator frees no lock during a series, because the next session can have a statement that waits for it.
func TestEndsWithOneCauseAreOneSeries(t *testing.T) {
	kill := End{Reason: ReasonKilled}
	for name, end := range map[string]func(*harness, []ID){
		"by ID":     func(h *harness, ids []ID) { h.EndNow(ids, kill) },
		"in use":    func(h *harness, _ []ID) { h.EndInUse(Selector{All: true}, kill) },
		"merged":    func(h *harness, ids []ID) { _, _ = h.MergeEnd(ids, kill) },
		"deadlines": func(*harness, []ID) { time.Sleep(2 * time.Minute) },
	} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var events string
			record := func(event string) {
				mu.Lock()
				defer mu.Unlock()
				events += event
			}

			h := newHarness(t, func(c *TableConfig) {
				on(c).OnEnd = func(Ending) { record("e") }
				on(c).OnSeries = func() func() {
					record("(")
					return func() { record(")") }
				}
			})

			var ids []ID
			for n := range byte(3) {
				s := h.create(t, n+1, time.Minute, 0)
				h.attach(t, s)
				ids = append(ids, s.ID)
			}
			synctest.Wait()

			end(h, ids)
			synctest.Wait()
			if got := strings.ReplaceAll(events, "()", ""); got != "(eee)" {
				t.Errorf("%s: %s", name, got)
			}
		})
	}
}
