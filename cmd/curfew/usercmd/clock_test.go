// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

func TestClockNote(t *testing.T) {
	atAgent := time.Date(2026, 3, 5, 10, 0, 0, 0, time.UTC)
	live := api.Session{Deadline: atAgent.Add(time.Hour), DeadlineLeft: api.Seconds(time.Hour)}
	for _, tc := range []struct {
		session api.Session
		offset  time.Duration
		want    string
	}{
		{live, time.Minute, ""},
		{live, 5 * time.Minute, "says 2026-03-05 10:05 UTC, but the agent's says 2026-03-05 10:00 UTC"},
		{live, -3 * time.Hour, "says 2026-03-05 07:00 UTC"},
		{api.Session{Deadline: live.Deadline}, 3 * time.Hour, ""}, // it does not say what is left
	} {
		got := clockNote(tc.session, atAgent.Add(tc.offset))
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("off by %v: got %q, want %q", tc.offset, got, tc.want)
		}
	}
}
