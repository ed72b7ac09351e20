// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// firstReport is the time that an old process gets to report the activity of its connections.
const firstReport = 500 * time.Millisecond

// cutWhenIdle ends the connection when it has had no activity for the idle timeout of its service. Age is
// how long another process has had the connection. Stop is nil without such a timeout.
func (t *Terminator) cutWhenIdle(c *session.Connection, age time.Duration) (stop func()) {
	timeout, _ := t.Limits.IdleRules(c.Service)
	if timeout == 0 {
		return nil
	}

	first := min(timeout, max(timeout-age, firstReport))
	return wait.Recheck(first, func() time.Duration {
		now := t.Clock.Boot()
		last := max(c.Activity.LatestTraffic(now, timeout), c.Since)
		left := timeout - now.Sub(last) - t.Table.Missed(last)
		if left <= 0 {
			t.StartCut(c, session.Refuse(session.ReasonServiceIdle, nil))
		}
		return left
	})
}

// idleTimers has the results of cutWhenIdle. It is safe for concurrent use.
type idleTimers struct {
	mu    sync.Mutex
	stops map[*session.Connection]func()
}

func (i *idleTimers) add(c *session.Connection, stop func()) {
	if stop == nil {
		return
	}

	i.mu.Lock()
	defer i.mu.Unlock()
	if i.stops == nil {
		i.stops = map[*session.Connection]func(){}
	}
	i.stops[c] = stop
}

// restart replaces the timer of a connection that has one.
func (i *idleTimers) restart(c *session.Connection, start func() (stop func())) {
	i.mu.Lock()
	defer i.mu.Unlock()

	if stop := i.stops[c]; stop != nil {
		stop()
		i.stops[c] = start()
	}
}

func (i *idleTimers) remove(c *session.Connection) {
	i.mu.Lock()
	defer i.mu.Unlock()

	if stop := i.stops[c]; stop != nil {
		stop()
	}
	delete(i.stops, c)
}
