// SPDX-License-Identifier: Apache-2.0

//go:build linux

package statements

import (
	"log/slog"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/hostclock"
	"github.com/curfew-proxy/curfew/agent/session"
)

func TestAnOrderSeesACancelThatIsUnderWay(t *testing.T) {
	all := func(*session.Session, api.RunningStatement) bool { return true }
	for _, upgrade := range []string{"none", "before", "during"} {
		c := Config{Clock: hostclock.Clock{}, Log: slog.New(slog.DiscardHandler), Dir: t.TempDir()}
		relaying := New(c)
		ordering := New(c)

		if upgrade == "before" {
			relaying.Retire()
		}
		relaying.Begin(Entry{Key: "k", RunningStatement: api.RunningStatement{Session: session.NewID(), Count: 1}})
		if upgrade == "none" {
			ordering = relaying
		} else {
			relaying.Retire()
		}

		_, before := ordering.Stop(t.Context(), 0, all)
		relaying.End("k", 1)
		_, after := ordering.Stop(t.Context(), 0, all)
		if len(before) != 1 || len(after) != 0 {
			t.Errorf("upgrade %s: %d statements during the cancel, and %d after it", upgrade, len(before), len(after))
		}
	}
}
