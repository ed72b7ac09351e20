// SPDX-License-Identifier: Apache-2.0

package store

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A marked session file counts as restored without its mark, and only once.
func TestLostMark(t *testing.T) {
	for name, tt := range map[string]struct {
		unmarked  bool // as earlier releases leave the file
		keepsMark bool // the new host gets the old mark
		noMark    bool // the new host can't keep a mark
		transient bool
		upgrade   bool
		restored  bool
	}{
		"a new host":                {restored: true},
		"a new host without a mark": {noMark: true, restored: true},
		"a move with the mark":      {keepsMark: true},
		"older state":               {unmarked: true},
		"a container":               {transient: true},
		"an upgrade":                {upgrade: true},
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			newMark := func() *os.File {
				f, err := os.Create(filepath.Join(t.TempDir(), "mark"))
				must(err)
				t.Cleanup(func() { f.Close() })
				return f
			}
			clock := newClock()
			cfg := Config{Dir: stateDir(t), BootID: "boot", Clock: clock, OnError: must, TransientMark: tt.transient}
			if !tt.unmarked {
				cfg.Mark = newMark()
			}
			s, err := Open(cfg)
			must(err)
			must(s.Save(newSession(clock, time.Hour, 0))) // no end, so the count is zero
			closeStore(t, s)

			if tt.noMark {
				cfg.Mark = nil
			} else if !tt.keepsMark {
				cfg.Mark = newMark()
			}
			if tt.upgrade {
				s = Unopened(cfg)
				err = s.Resume()
			} else {
				s, err = Open(cfg)
			}
			must(err)
			list, err := s.Load()
			must(err)
			if s.Restored() != tt.restored || (len(list) == 0) != tt.restored {
				t.Errorf("restored %v with %d sessions, want %v", s.Restored(), len(list), tt.restored)
			}
			if s.Restored() {
				must(s.FinishRestore())
			}
			closeStore(t, s)

			s, err = Open(cfg)
			must(err)
			defer closeStore(t, s)
			if s.Restored() {
				t.Error("the next start finds a restore")
			}
		})
	}
}
