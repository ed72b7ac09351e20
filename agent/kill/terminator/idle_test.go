// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// simulatedClock is for testing/synctest.
type simulatedClock struct{}

func (simulatedClock) Boot() session.Instant     { return session.Instant(time.Now().UnixNano()) }
func (c simulatedClock) Coarse() session.Instant { return c.Boot() }
func (simulatedClock) Wall() time.Time           { return time.Now() }

// abortTimes is a relay that reports when it is aborted.
type abortTimes chan time.Time

func (a abortTimes) Abort()                       { a <- time.Now() }
func (abortTimes) Goodbye(error, func(bool)) bool { return false }

func TestAnUpgradeDoesNotRestartTheIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 15 * time.Minute
		clock := simulatedClock{}
		table, _ := session.NewTable(session.TableConfig{Clock: clock})
		s, err := table.Create(session.Session{Key: session.Key{1}, Identity: session.Identity{Subject: "a"}}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}

		aborted := make(abortTimes)
		c := session.NewConnection(s.ID)
		c.Relay = aborted
		c.Opened = time.Now().Add(-time.Hour)
		c.Activity.Mirror(session.ActivityState{Used: clock.Boot()})
		used := time.Now()
		time.Sleep(10 * time.Minute)

		next := newTest(Config{Table: table, Clock: clock}, &fakeAgent{idle: timeout})
		if _, err := next.AdoptConnection(c); err != nil {
			t.Fatal(err)
		}
		if idle := (<-aborted).Sub(used); idle != timeout {
			t.Errorf("cut after %v without activity", idle)
		}
	})
}
