// SPDX-License-Identifier: Apache-2.0

//go:build linux

package statements

import (
	"log/slog"
	"os"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/host/hostclock"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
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
		relaying.Begin(Entry{Key: "k", Session: session.NewID(), Count: 1})
		if upgrade == "none" {
			ordering = relaying
		} else if upgrade == "during" {
			relaying.Retire()
		}

		if upgrade == "before" { // the file is written in the background
			kit.Eventually(t, "the entry", func() bool { return len(ordering.entries()) == 1 })
		}
		_, before := ordering.Stop(t.Context(), 0, all)
		relaying.End("k", 1)
		_, after := ordering.Stop(t.Context(), 0, all)
		if len(before) != 1 || len(after) != 0 {
			t.Errorf("upgrade %s: %d statements during the cancel, and %d after it", upgrade, len(before), len(after))
		}
	}
}

// Begin runs in the loops that relay everybody's connections.
func TestBeginDoesNotWaitForTheDisk(t *testing.T) {
	l := New(Config{Clock: hostclock.Clock{}})
	l.Retire()

	l.mu.Lock() // as during a write
	returned := make(chan bool, 1)
	go func() {
		l.Begin(Entry{Key: "k"})
		returned <- true
	}()
	kit.Eventually(t, "its return", func() bool { return len(returned) == 1 })
	l.mu.Unlock()
}

// The old process deletes the file when its cancel succeeds. A write at that moment would bring it back.
func TestReadingTheFileOfAnOldProcessLeavesItAlone(t *testing.T) {
	c := Config{Clock: hostclock.Clock{}, Log: slog.New(slog.DiscardHandler), Dir: t.TempDir()}
	old := New(c)
	old.Retire()
	old.Add(Entry{Key: "k"}, 0)

	before, _ := os.Stat(old.pathOf("k"))
	entries := New(c).entries()
	after, _ := os.Stat(old.pathOf("k"))
	if len(entries) != 1 || !os.SameFile(before, after) {
		t.Errorf("%d entries; the file is the same: %t", len(entries), os.SameFile(before, after))
	}
}
