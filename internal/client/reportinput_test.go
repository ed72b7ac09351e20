// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// reportedDay is the result of playReports. Its times count from the sign-in.
type reportedDay struct {
	ended   time.Duration // as idle
	reports int
	told    []string
}

// modelAgent ends a session after an hour without a report.
type modelAgent struct {
	reportedDay
	start time.Time
	end   *time.Timer
	input func(time.Duration) time.Duration // returns the last input before a time
	fails func(time.Duration) bool          // says when the agent is out of reach
}

func (m *modelAgent) lastInput(context.Context) time.Time {
	return m.start.Add(m.input(time.Since(m.start)))
}

func (m *modelAgent) report(_ context.Context, age time.Duration) (api.InputNoted, error) {
	if m.fails(time.Since(m.start)) {
		return api.InputNoted{}, &api.Error{Code: api.CodeUnreachable, Message: "no answer"}
	}
	m.reports++
	m.end.Reset(time.Hour - age)
	return api.InputNoted{IdleTimeout: api.Seconds(time.Hour)}, nil
}

// playReports reports to a modelAgent until the session ends.
func playReports(t *testing.T, input func(time.Duration) time.Duration, fails func(time.Duration) bool) reportedDay {
	m := &modelAgent{input: input, fails: fails}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		m.start = time.Now()
		m.end = time.AfterFunc(time.Hour, cancel)

		newInputReports(func(message string) { m.told = append(m.told, message) }).run(ctx, m, m.start, time.Hour)
		m.ended = time.Since(m.start)
	})
	return m.reportedDay
}

func never(time.Duration) bool { return false }

// once is a person who presses one key.
func once(at time.Duration) func(time.Duration) time.Duration {
	return func(now time.Duration) time.Duration {
		if now < at {
			return 0
		}
		return at
	}
}

func TestSessionEndsOneTimeoutAfterTheLastInput(t *testing.T) {
	const leaves = 3*time.Hour + 17*time.Second

	day := playReports(t, func(now time.Duration) time.Duration { return min(now, leaves) }, never)

	if day.ended != leaves+time.Hour || day.reports != 181 || day.told != nil {
		t.Errorf("%+v", day)
	}
}

func TestKeyJustBeforeTheEndCounts(t *testing.T) {
	const key = time.Hour - 3*time.Second

	if day := playReports(t, once(key), never); day.ended != key+time.Hour || day.reports != 1 {
		t.Errorf("%+v", day)
	}
}

func TestInputDuringAnOutageIsReportedAfterIt(t *testing.T) {
	const key = 10 * time.Minute

	day := playReports(t, once(key), func(now time.Duration) bool { return now < 50*time.Minute })

	if day.ended != key+time.Hour || len(day.told) != 2 {
		t.Fatalf("%+v", day)
	}
	if !strings.Contains(day.told[0], "no answer") || !strings.Contains(day.told[1], "again") {
		t.Errorf("the user is told: %q", day.told)
	}
}

func TestOneFailedReportIsNotTold(t *testing.T) {
	const key = 10 * time.Minute

	day := playReports(t, once(key), func(now time.Duration) bool { return now == key })

	if day.ended != key+time.Hour || day.told != nil {
		t.Errorf("%+v", day)
	}
}

// A job can hold the session for hours after she has left, and she can come back at the warning.
func TestLooksSlowDownWhileOtherActivityHoldsTheSession(t *testing.T) {
	for quiet, want := range map[time.Duration]time.Duration{
		30 * time.Minute:          time.Minute,
		59 * time.Minute:          2 * time.Second,
		time.Hour + 5*time.Second: 2 * time.Second,
		3 * time.Hour:             10 * time.Second,
	} {
		if got := inputPause(time.Hour, quiet, false); got != want {
			t.Errorf("%v after the last input, the pause is %v, want %v", quiet, got, want)
		}
	}
}
