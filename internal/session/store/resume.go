// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Unopened returns a store whose file another process still has. Until Resume, only Close, Queue and the methods
// whose names end with Soon may be called.
func Unopened(cfg Config) *Store {
	return &Store{cfg: cfg, queued: make(chan struct{}, 1), pending: map[session.ID]*session.Session{}}
}

// Resume opens the file that another process has just closed. Unlike Open it does not read all of it, and needs no room
// on the disk.
func (s *Store) Resume() error {
	path := filepath.Join(s.cfg.Dir, FileName)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockWait, FreelistType: bbolt.FreelistMapType})
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}

	// The file comes from a running agent, so it is no backup even if somebody deleted the mark.
	return s.use(db, func() error { return nil }, false)
}

// CheckResumable returns an error if Resume would not find what this store has written.
func (s *Store) CheckResumable() error {
	if err := checkDir(s.cfg.Dir); err != nil {
		return err
	}
	path := filepath.Join(s.cfg.Dir, FileName)
	for _, name := range []string{path, filepath.Join(s.cfg.Dir, JournalName), s.cutoffs.path} {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if name == s.cutoffs.path && errors.Is(err, fs.ErrNotExist) && len(s.cutoffs.list()) == 0 {
			continue // the disk had no room for it
		}
		if err != nil {
			return err
		}
		_ = f.Close() // nothing was written
	}
	now, err := os.Stat(path)
	_, noted := os.Lstat(filepath.Join(s.cfg.Dir, RestoredName))
	if err != nil || !os.SameFile(now, s.file) || !errors.Is(noted, fs.ErrNotExist) {
		return fmt.Errorf("%s was replaced or restored while the agent was running", path)
	}
	return nil
}

// Unwritten is what a store could not write, for example on a full disk.
type Unwritten struct {
	Sessions []session.Session
	Cutoffs  []session.Cutoff
}

// Unwritten returns the changes that still wait after Close. It leaves out deletions: the next start repeats them.
func (s *Store) Unwritten() (u Unwritten) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.pending {
		if v != nil {
			u.Sessions = append(u.Sessions, *v)
		}
	}
	for _, m := range s.gone.replaced {
		u.Cutoffs = append(u.Cutoffs, m.restore(s.cfg.BootID, s.cfg.Clock))
	}
	return u
}

// Queue takes over what the store of another process has left unwritten. Call it before Resume, which would only know
// that the sessions in the journal have ended, and not why.
func (s *Store) Queue(u Unwritten) {
	for _, v := range u.Sessions {
		s.SaveSoon(v)
	}
	for _, w := range u.Cutoffs {
		s.SaveCutoffSoon(w)
	}
}
