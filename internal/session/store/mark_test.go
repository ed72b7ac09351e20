// SPDX-License-Identifier: Apache-2.0

package store

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// A backup loses its live sessions if, and only if, an end was stored after it.
func TestRestoredBackup(t *testing.T) {
	ended := func(v session.Session) session.Session {
		v.Ended = &session.End{Reason: session.ReasonKilled}
		return v
	}
	for name, tt := range map[string]struct {
		after    func(*Store, session.Session) error // the backup
		newFile  bool                                // the session file is deleted, and the agent runs once more
		noted    bool
		restored bool
	}{
		"nothing":       {after: func(*Store, session.Session) error { return nil }},
		"activity":      {after: func(s *Store, v session.Session) error { return s.Save(v) }},
		"an end":        {after: func(s *Store, v session.Session) error { return s.Save(ended(v)) }, restored: true},
		"a queued end":  {after: func(s *Store, v session.Session) error { s.SaveSoon(ended(v)); return nil }, restored: true},
		"a cutoff":      {after: func(s *Store, _ session.Session) error { return s.SaveCutoff(session.Cutoff{Before: 1}) }, restored: true},
		"a new file":    {after: func(s *Store, v session.Session) error { return s.Save(ended(v)) }, newFile: true, restored: true},
		"only the note": {after: func(*Store, session.Session) error { return nil }, noted: true, restored: true},
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			clock, dir := newClock(), stateDir(t)
			mark, err := os.Create(filepath.Join(t.TempDir(), "mark"))
			must(err)
			defer mark.Close()
			run := func(f func(*Store)) {
				s, err := Open(Config{Dir: dir, BootID: "boot", Clock: clock, Mark: mark, OnError: must})
				must(err)
				defer closeStore(t, s)
				f(s)
			}
			want := func(restored bool, sessions int) func(*Store) {
				return func(s *Store) {
					if list, err := s.Load(); err != nil || len(list) != sessions || s.Restored() != restored {
						t.Errorf("%d sessions, restored %v, %v; want %d and %v", len(list), s.Restored(), err, sessions, restored)
					}
				}
			}
			live, file := newSession(clock, time.Hour, 0), filepath.Join(dir, FileName)
			run(func(s *Store) { must(s.Save(live, ended(newSession(clock, time.Hour, 0)))) })
			backup, err := os.ReadFile(file)
			must(err)
			run(func(s *Store) { must(tt.after(s, live)) })
			if tt.newFile {
				must(os.Remove(file))
				run(want(true, 0))
				run(func(s *Store) { must(s.FinishRestore()) })
			}
			must(os.WriteFile(file, backup, 0o600))
			if tt.noted {
				must(os.WriteFile(filepath.Join(dir, RestoredName), nil, 0o600))
			}
			if !tt.restored {
				run(want(false, 2))
				return
			}
			run(want(true, 1)) // the ended one
			run(want(true, 1)) // the agent has crashed before it could act
			run(func(s *Store) { must(s.FinishRestore()) })
			run(func(s *Store) { must(s.Save(newSession(clock, time.Hour, 0))) })
			run(want(false, 2)) // later sessions stay
		})
	}
}

// The clock in Before starts again at each boot, so a later mark can have a smaller one.
func TestTheLaterMarkIsStored(t *testing.T) {
	cfg := Config{Dir: stateDir(t), BootID: "boot", Clock: newClock(), OnError: func(error) {}}
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	first := session.Cutoff{Subject: "erin", Before: 1000, End: session.End{At: time.Unix(100, 0)}}
	second := session.Cutoff{Subject: "erin", Before: 5, End: session.End{At: time.Unix(200, 0)}}
	s.SaveCutoffSoon(first)
	s.SaveCutoffSoon(second)
	s.DeleteCutoffSoon(first)
	closeStore(t, s)
	if s, err = Open(cfg); err != nil {
		t.Fatal(err)
	}
	defer closeStore(t, s)
	if list, err := s.LoadCutoffs(); err != nil || len(list) != 1 || list[0].Before != second.Before {
		t.Errorf("%+v, %v", list, err)
	}
}
