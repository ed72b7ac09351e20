// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// Alarm wakes a Table at an instant. Only one goroutine may call Wait.
type Alarm interface {
	// Set replaces the instant at which Wait returns. Zero means never.
	Set(at Instant)
	// Wait blocks until the instant has passed. It returns the error of ctx if that is done before.
	Wait(ctx context.Context) error
}

// TimerAlarm is an Alarm with Go's timers, which are less precise and stop in suspend.
type TimerAlarm struct {
	clock Clock
	fired chan struct{}

	mu    sync.Mutex
	timer *time.Timer
}

// NewTimerAlarm returns an alarm that is not set.
func NewTimerAlarm(clock Clock) *TimerAlarm {
	return &TimerAlarm{clock: clock, fired: make(chan struct{}, 1)}
}

// Set implements Alarm.
func (a *TimerAlarm) Set(at Instant) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.timer != nil {
		a.timer.Stop()
	}
	if at == 0 {
		return
	}
	a.timer = time.AfterFunc(at.Sub(a.clock.Boot()), func() {
		wait.Wake(a.fired)
	})
}

// Wait implements Alarm.
func (a *TimerAlarm) Wait(ctx context.Context) error {
	select {
	case <-a.fired:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
