// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/session"
)

func TestPauseCountsForTheLimitsOfAService(t *testing.T) {
	const limit, pause = 15 * time.Minute, 10 * time.Minute
	for _, idle := range []time.Duration{0, limit} {
		synctest.Test(t, func(t *testing.T) {
			clock := simulatedClock{}
			table, _ := session.NewTable(session.TableConfig{Clock: clock})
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
			term := New(Config{Table: table, Clock: clock, Idle: func(string) (time.Duration, bool) { return idle, false }})
			if _, err := term.AdoptConnection(c); err != nil {
				t.Fatal(err)
			}

			since := func(session.Instant) time.Duration { return pause }
			table.SetClockSteps(&session.ClockSteps{Booted: time.Unix(0, int64(pause)), Since: since, AloneSince: since})
			term.CountPauses()
			if lasted := (<-aborted).Sub(c.Opened); lasted != limit-pause {
				t.Errorf("with an idle timeout of %v: cut after %v", idle, lasted)
			}
		})
	}
}
