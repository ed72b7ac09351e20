// SPDX-License-Identifier: Apache-2.0

package wait

import (
	"sync"
	"time"
)

// This file runs a timeout that activity puts off, without a goroutine and without a cost for that activity.

// Recheck calls check after a time, and then again after the time that check returns, as long as that is positive.
// Stop ends that. It does not wait for a call that has begun.
func Recheck(first time.Duration, check func() time.Duration) (stop func()) {
	var mu sync.Mutex // guards timer, which is nil after stop
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(first, func() {
		next := check()
		mu.Lock()
		defer mu.Unlock()
		if timer != nil && next > 0 {
			timer.Reset(next)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		if timer != nil {
			timer.Stop()
			timer = nil
		}
	}
}
