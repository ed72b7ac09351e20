// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// pausedHost is the session.Timebase of a host that has missed some time since all readings.
type pausedHost struct{ missed atomic.Int64 }

func (*pausedHost) Self() session.Origin { return session.Origin{Node: "a", Boot: 1} }

func (h *pausedHost) Local(_ session.Origin, at session.OriginTime) (session.Instant, bool) {
	return session.Instant(int64(at) - h.missed.Load()), true
}

func (*pausedHost) Remote(_ session.Origin, at session.Instant) (session.OriginTime, bool) {
	return session.OriginTime(at), true
}

func TestPauseCountsForTheLimitsOfAService(t *testing.T) {
	const limit, pause = 15 * time.Minute, 10 * time.Minute
	for _, idle := range []time.Duration{0, limit} {
		synctest.Test(t, func(t *testing.T) {
			clock := simulatedClock{}
			host := new(pausedHost)
			table, _ := session.NewTable(session.TableConfig{Clock: clock, Timebase: host})
			s, err := table.Create(session.Session{Key: session.Key{1}, Identity: session.Identity{Subject: "a"}}, time.Hour)
			if err != nil {
				t.Fatal(err)
			}

			aborted := make(abortTimes)
			c := session.NewConnection(s.ID)
			c.Relay = aborted
			c.Opened = time.Now()
			c.Since = clock.Boot()
			if idle == 0 {
				c.Deadline = c.Since.Add(limit)
			}
			term := newTest(Config{Table: table, Clock: clock}, &fakeAgent{idle: idle})
			if _, err := term.AdoptConnection(c); err != nil {
				t.Fatal(err)
			}

			host.missed.Store(int64(pause))
			term.CountPauses()
			if lasted := (<-aborted).Sub(c.Opened); lasted != limit-pause {
				t.Errorf("with an idle timeout of %v: cut after %v", idle, lasted)
			}
		})
	}
}
