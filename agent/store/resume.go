// SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/agent/session"
)

// Unopened returns a store whose file another process still has. Until Resume, only Close and the methods whose names
// end with Soon may be called.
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
	return s.use(db, func() error { return nil })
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
		return fmt.Errorf("%s was replaced or restored while the agent ran", path)
	}
	return nil
}
