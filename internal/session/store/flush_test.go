// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Run has no timer while nothing is queued, so each kind of change must start one.
func TestQueuedChangesAreWrittenWithinASecond(t *testing.T) {
	dir := stateDir(t)
	synctest.Test(t, func(t *testing.T) {
		clock := newClock()
		s := open(t, dir, "boot", clock)
		defer closeStore(t, s)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		defer func() { stop(); <-done }()
		v, w := newSession(clock, time.Hour, 0), session.Cutoff{Subject: "alice", Before: 1}
		for name, queue := range map[string]func(){
			"SaveSoon":         func() { s.SaveSoon(v) },
			"DeleteSoon":       func() { s.DeleteSoon(v.ID) },
			"SaveCutoffSoon":   func() { s.SaveCutoffSoon(w) },
			"DeleteCutoffSoon": func() { s.DeleteCutoffSoon(w) },
			"DeleteTokensSoon": func() { s.DeleteTokensSoon(v.ID) },
		} {
			time.Sleep(time.Minute)
			queue()
			time.Sleep(flushInterval)
			synctest.Wait()
			s.mu.Lock()
			if len(s.pending) > 0 || !s.gone.empty() {
				t.Errorf("%s: the change is still queued", name)
			}
			s.mu.Unlock()
		}
	})
}
