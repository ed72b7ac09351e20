// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/internal/recheck"
)

// firstReport is the time that an old process gets to report the activity of its connections.
const firstReport = 500 * time.Millisecond

func (t *Terminator) idleRules(c *session.Connection) (timeout time.Duration, ignored bool) {
	if t.Idle == nil {
		return 0, false
	}
	return t.Idle(c.Service)
}

// cutWhenIdle ends the connection when it has had no activity for the idle timeout of its service. Age is
// how long another process has had the connection.
func (t *Terminator) cutWhenIdle(c *session.Connection, age time.Duration) (stop func()) {
	timeout, _ := t.idleRules(c)
	if timeout == 0 {
		return func() {}
	}

	first := min(timeout, max(timeout-age, firstReport))
	return recheck.After(first, func() time.Duration {
		now := t.Clock.Boot()
		left := c.Activity.Latest(now, timeout).Add(timeout).Sub(now)
		if left <= 0 {
			t.Cut(context.Background(), c, session.Refuse(session.ReasonServiceIdle, nil))
		}
		return left
	})
}
