// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"testing"
	"time"
)

// The limit that is reached first comes first.
func TestLimitsSayWhichIsFirst(t *testing.T) {
	thursday := time.Date(2026, 3, 5, 18, 22, 0, 0, time.Local)
	for want, l := range map[string]Limits{
		"expires Thu 18:22 (in 2h)":  {Idle: 0, Left: 2*time.Hour - time.Millisecond, Deadline: thursday},
		"expires Thu 18:22 (in 30m)": {Idle: time.Hour, Left: 30 * time.Minute, Deadline: thursday},
		"expires after 1h without activity, and Thu 18:22 (in 12h) at the latest":        {Idle: time.Hour, Left: 12*time.Hour - time.Second, Deadline: thursday},
		"expires after 1h without activity, and 2026-03-05 18:22 (in 30d) at the latest": {Idle: time.Hour, Left: 30 * 24 * time.Hour, Deadline: thursday},
		"expires in 42m unless it's used, and Thu 18:22 (in 12h) at the latest":          {Idle: time.Hour, Left: 12 * time.Hour, Deadline: thursday, IdleLeft: 42 * time.Minute},
	} {
		if got := l.String(); got != want {
			t.Errorf("%+v: %q, want %q", l, got, want)
		}
	}
}
