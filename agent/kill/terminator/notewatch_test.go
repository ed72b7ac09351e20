// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"
)

func TestNotesAreNoticedWithAndWithoutEvents(t *testing.T) {
	for _, watched := range []bool{true, false} {
		dir := t.TempDir()
		var events *os.File
		if watched {
			var err error
			if events, err = WatchState(dir); err != nil {
				t.Fatal(err)
			}
			defer events.Close()
		}
		notes, applied := newLocalKills(dir), make(chan localKill, 8)
		ctx, stop := context.WithCancel(t.Context())
		var watching sync.WaitGroup
		watching.Go(func() {
			notes.watch(ctx, events, func() {
				if err := notes.apply(func(k localKill) error { applied <- k; return nil }); err != nil {
					t.Error(err)
				}
			})
		})
		for _, subject := range []string{"alice", "bob", "carol"} {
			if err := (localKill{At: time.Now(), Subject: subject}).write(dir); err != nil {
				t.Error(err)
			} else if k := <-applied; k.Subject != subject {
				t.Errorf("applied %+v, want the note about %s", k, subject)
			}
		}
		stop()
		watching.Wait()
	}
}

// A sync takes milliseconds, and the agent is faster. Writing the note again each time would never end.
func TestNoteThatIsAppliedDuringItsSyncIsNotWrittenAgain(t *testing.T) {
	notes := newLocalKills(t.TempDir())
	var applied []string
	kept, err := appendLine(notes.path, []byte(`{"subject":"alice"}`+"\n"), func(*os.File) error {
		return notes.apply(func(k localKill) error { applied = append(applied, k.Subject); return nil })
	})
	if !kept || err != nil || len(applied) != 1 {
		t.Errorf("kept: %v, %v; applied: %q", kept, err, applied)
	}
}
