// SPDX-License-Identifier: Apache-2.0

// Package store keeps sessions in a bbolt file so that they survive agent restarts.
//
// CLOCK_BOOTTIME instants are meaningless after a reboot, so each session also stores its wall clock times. The file
// records the latest wall time, so setting the clock back can extend a session by no more than the agent's downtime.
package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// File names in the state directory.
const (
	FileName    = "sessions.db"
	JournalName = "ended.journal"

	cutoffJournalName = "cutoffs.journal"
)

// Errors of Open and Load.
var (
	ErrCorrupt = errors.New("the session file is damaged")
	ErrFormat  = errors.New("the session file is from another version")
)

var (
	bucketSessions = []byte("sessions")
	bucketMeta     = []byte("meta")
	bucketCutoffs  = []byte("cutoffs")
	bucketTokens   = []byte("tokens")
	bucketRecords  = []byte("directory")
	keyFormat      = []byte("format")
	keyWall        = []byte("wall") // the latest wall time
)

const format = "curfew-sessions-2"

var anyFormat = lazy.Regexp(`^curfew-sessions-[0-9]+$`)

const (
	flushInterval = time.Second          // between writes of SaveSoon and DeleteSoon
	batchDelay    = 2 * time.Millisecond // for other calls of Save that share the fsync
)

// Config of a Store.
type Config struct {
	Dir    string // the state directory: must exist, with mode 0700
	BootID string // of this boot
	Clock  session.Clock
	// OnError gets errors of writes for SaveSoon and DeleteSoon. They are tried again.
	OnError func(error)
	// Mark is a file outside Dir, open for reading and writing, by which the store notices a restored backup. It is empty
	// at first. Optional. The caller closes it.
	Mark *os.File
	// TransientMark means that the mark may not last as long as Dir, so that a missing one is no sign of a restore.
	TransientMark bool
}

// Store implements session.Store and session.CutoffStore. It is safe for concurrent use. Without Run, SaveSoon and DeleteSoon
// write only when the store is closed.
type Store struct {
	cfg      Config
	db       *bbolt.DB   // nil before Resume
	file     os.FileInfo // of db
	journal  *journal
	cutoffs  *cutoffJournal
	mark     mark
	restored bool
	moveFrom atomic.Int64  // a session.Instant: see moveDelay
	queued   chan struct{} // has room for one: pending or gone has changes

	mu      sync.Mutex
	pending map[session.ID]*session.Session // nil: delete
	gone    deletions
}

// Open opens or creates the file, and checks all of it.
func Open(cfg Config) (*Store, error) {
	if err := checkDir(cfg.Dir); err != nil {
		return nil, err
	}
	db, err := openDB(filepath.Join(cfg.Dir, FileName))
	if err != nil {
		return nil, err
	}
	s := Unopened(cfg)
	if err := s.use(db, s.prepare, !cfg.TransientMark); err != nil {
		return nil, err
	}
	return s, nil
}

// use makes db the file of the store. It closes db after an error. For needsMark, see checkMark.
func (s *Store) use(db *bbolt.DB, prepare func() error, needsMark bool) error {
	s.db, db.MaxBatchDelay = db, batchDelay
	err := prepare()
	if err == nil {
		err = s.checkMark(needsMark)
	}
	if err == nil {
		s.journal, err = openJournal(filepath.Join(s.cfg.Dir, JournalName))
	}
	if err == nil {
		err = s.applyJournal()
	}
	if err == nil {
		s.file, err = os.Stat(db.Path())
	}
	if err == nil {
		s.cutoffs, err = openCutoffJournal(filepath.Join(s.cfg.Dir, cutoffJournalName))
	}
	s.flushSoon() // the journal of cutoffs or a list of ends may wait
	if err != nil {
		_ = db.Close() // err is more important
		s.db = nil
	}
	return err
}

func checkDir(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	if !info.IsDir() {
		return fmt.Errorf("state directory %s: not a directory", dir)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return fmt.Errorf("state directory %s: other users can read it (mode %04o); run: chmod 700 %s", dir, mode, dir)
	}
	return nil
}

// prepare creates the buckets and the format of a new file, and checks the format of an old one.
func (s *Store) prepare() error {
	err := s.db.Update(func(tx *bbolt.Tx) error {
		fresh := tx.Bucket(bucketMeta) == nil
		meta, err := tx.CreateBucketIfNotExists(bucketMeta)
		if err != nil {
			return err
		}
		for _, name := range [][]byte{bucketSessions, bucketCutoffs, bucketTokens, bucketRecords} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		switch have := string(meta.Get(keyFormat)); {
		case have == format:
			return nil
		case fresh:
			return meta.Put(keyFormat, []byte(format))
		case !anyFormat().MatchString(have):
			return fmt.Errorf("%w: it has format %q", ErrCorrupt, have)
		default:
			return fmt.Errorf("%w: it has format %q instead of %q; use the version that wrote it", ErrFormat, have, format)
		}
	})
	switch {
	case errors.Is(err, ErrCorrupt):
		return damaged(s.db.Path(), err)
	case err != nil:
		return fmt.Errorf("prepare %s: %w", s.db.Path(), err)
	}
	return nil
}

// Save implements session.Store. On a full disk it writes ends to the journal.
func (s *Store) Save(list ...session.Session) error {
	ends, entries := false, make([]encoded, 0, len(list))
	for i := range list {
		s.forgetPending(list[i])
		if i+1 < len(list) && list[i+1].ID == list[i].ID && list[i+1].Ended != nil {
			continue // the next one overwrites it; a merge lists each end twice
		}
		entries = append(entries, s.encoded(&list[i])) // outside the transaction, for which other writes wait
		ends = ends || list[i].Ended != nil
	}
	err := s.write(s.batch, ends, func(tx *bbolt.Tx) error { return s.put(tx, entries) })
	if err == nil {
		return nil
	}
	var lost error
	for _, v := range list {
		if v.Ended == nil {
			lost = cmp.Or(lost, err)
			continue
		}
		if journalErr := s.journal.add(v.ID); journalErr != nil {
			lost = fmt.Errorf("%w; %w", err, journalErr)
		}
		s.SaveSoon(v)
	}
	return lost
}

// forgetPending removes a queued write of the session that is older than v.
func (s *Store) forgetPending(v session.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, ok := s.pending[v.ID]; ok && (p == nil || p.Ended == nil || v.Ended != nil) {
		delete(s.pending, v.ID)
	}
}

// SaveSoon implements session.Store.
func (s *Store) SaveSoon(v session.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, ok := s.pending[v.ID]; ok && (p == nil || p.Ended != nil) {
		return // its end or its deletion is queued already
	}
	s.pending[v.ID] = &v
	s.flushSoon()
}

// DeleteSoon implements session.Store.
func (s *Store) DeleteSoon(id session.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending[id] = nil
	s.flushSoon()
}

// flushSoon tells Run that a change is queued. It does not block.
func (s *Store) flushSoon() { wait.Wake(s.queued) }

// Run writes queued changes within a second until ctx is done, and then once more.
func (s *Store) Run(ctx context.Context) error {
	queued := s.queued
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return s.flush()
		case <-queued:
			queued, due = nil, time.After(flushInterval)
		case <-due:
			queued, due = s.queued, nil
			if err := cmp.Or(s.flush(), s.moveEnds()); err != nil {
				s.cfg.OnError(err)
			}
		}
	}
}

// flush writes the cutoffs of the journal and all queued changes. After an error it queues them again.
func (s *Store) flush() error {
	s.mu.Lock()
	batch, gone := s.pending, s.gone
	s.pending, s.gone = map[session.ID]*session.Session{}, deletions{}
	s.mu.Unlock()
	err := s.moveCutoffs()
	if err != nil { // changes of cutoffs must wait, or the journal would bring a deleted one back
		s.mu.Lock()
		s.gone.add(deletions{cutoffs: gone.cutoffs, replaced: gone.replaced})
		s.mu.Unlock()
		gone.cutoffs, gone.replaced = nil, nil
		s.flushSoon()
	}
	return cmp.Or(s.writeQueued(batch, gone), err)
}

// writeQueued writes changes in one transaction. After an error it queues them again.
func (s *Store) writeQueued(batch map[session.ID]*session.Session, gone deletions) error {
	if len(batch) == 0 && gone.empty() {
		return nil
	}
	ends := false
	var entries []encoded
	for _, v := range batch {
		if v != nil {
			entries, ends = append(entries, s.encoded(v)), ends || v.Ended != nil
		}
	}
	err := s.write(s.db.Update, ends, func(tx *bbolt.Tx) error {
		for id, v := range batch {
			if v != nil {
				continue
			}
			if err := tx.Bucket(bucketSessions).Delete(id[:]); err != nil {
				return err
			}
		}
		return errors.Join(s.put(tx, entries), gone.apply(tx))
	})
	if err == nil {
		return s.journal.clearIfApplied(s)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushSoon()
	s.gone.add(gone)
	for id, v := range batch {
		if newer, ok := s.pending[id]; !ok || (newer != nil && newer.Ended == nil && v != nil && v.Ended != nil) {
			s.pending[id] = v
		}
	}
	return fmt.Errorf("write %s: %w", s.db.Path(), err)
}

// Close writes queued changes, and closes the files.
func (s *Store) Close() error {
	if s.db == nil {
		return nil
	}
	return errors.Join(s.flush(), s.journal.Close(), s.cutoffs.Close(), s.db.Close())
}
