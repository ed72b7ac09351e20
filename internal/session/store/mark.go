// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"go.etcd.io/bbolt"
)

// A session file from a backup has sessions that were killed since. To notice that, the file counts its writes of ends
// and cutoffs, and the mark, a file outside the state directory, has the highest count. A session file with a lower count
// has lost an end. The store then deletes all live sessions, because it cannot know which ones have ended. A node of a
// cluster gets the good ones back from the other nodes.
//
// A new host has no mark to compare with, so the session file also records that a mark was written for it. If that mark
// is gone, the file counts as restored. A file without this record doesn't, because its mark may always have been empty.

// RestoredName is a file that an operator puts into a restored state directory. Open then deletes all live
// sessions, also without a mark. If the mark shows a restore, Open makes the file. It stays until FinishRestore.
const RestoredName = "restored"

var (
	keyEnds   = []byte("ends")   // the count
	keyMarked = []byte("marked") // exists if a mark with a count was written for this file
)

// mark is the open Config.Mark. It has the count in 8 bytes, or is empty.
type mark struct {
	mu      sync.Mutex
	count   uint64 // in the file
	written bool   // the file has a count, which may be zero
}

func endsIn(tx *bbolt.Tx) uint64 {
	if b := tx.Bucket(bucketMeta).Get(keyEnds); len(b) == 8 {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func putEnds(tx *bbolt.Tx, count uint64) error {
	return tx.Bucket(bucketMeta).Put(keyEnds, binary.BigEndian.AppendUint64(nil, count))
}

// write runs f in a transaction. If f stores ends or cutoffs, write counts that, and raises the mark.
func (s *Store) write(transact func(func(*bbolt.Tx) error) error, ends bool, f func(*bbolt.Tx) error) error {
	if !ends {
		return transact(f)
	}
	var count uint64
	err := transact(func(tx *bbolt.Tx) error {
		count = endsIn(tx) + 1
		return errors.Join(f(tx), putEnds(tx, count))
	})
	if err == nil {
		s.raiseMark(count)
	}
	return err
}

// raiseMark returns when the mark on the disk has at least this count. A failure undoes no end, so it is only reported.
func (s *Store) raiseMark(count uint64) {
	s.mark.mu.Lock()
	defer s.mark.mu.Unlock()
	if s.cfg.Mark == nil || s.mark.written && count <= s.mark.count {
		return
	}
	_ = s.db.View(func(tx *bbolt.Tx) error { // so that a batch shares one write; after an error, count is enough
		count = max(count, endsIn(tx))
		return nil
	})
	_, err := s.cfg.Mark.WriteAt(binary.BigEndian.AppendUint64(nil, count), 0)
	if err == nil {
		err = syscall.Fdatasync(int(s.cfg.Mark.Fd()))
	}
	if err == nil {
		s.mark.count, s.mark.written = count, true
	} else {
		s.cfg.OnError(fmt.Errorf("a restore from backup might go undetected: write %s: %w", s.cfg.Mark.Name(), err))
	}
}

// checkMark deletes the live sessions if the session file is from a backup. A new file has lost the ends of the old one
// in the same way. It goes on counting from the mark, so that a backup of the old one is still noticed.
// With needsMark, a file whose mark is gone counts as a backup, too.
func (s *Store) checkMark(needsMark bool) error {
	if s.cfg.Mark != nil {
		var b [8]byte
		if n, _ := s.cfg.Mark.ReadAt(b[:], 0); n == len(b) { // otherwise it is new
			s.mark.count, s.mark.written = binary.BigEndian.Uint64(b[:]), true
		}
	}
	note := filepath.Join(s.cfg.Dir, RestoredName)
	_, err := os.Lstat(note)
	noted := !errors.Is(err, fs.ErrNotExist)

	var count uint64
	var wasMarked bool
	err = s.db.View(func(tx *bbolt.Tx) error {
		count = endsIn(tx)
		wasMarked = tx.Bucket(bucketMeta).Get(keyMarked) != nil
		return nil
	})
	if err != nil {
		return err
	}

	lostMark := needsMark && wasMarked && !s.mark.written
	if !noted && !lostMark && count >= s.mark.count {
		s.raiseMark(count)
		s.recordMark(wasMarked)
		return nil
	}

	s.restored = true
	if !noted {
		if err := os.WriteFile(note, nil, 0o600); err != nil {
			return err
		}
	}
	count = max(count, s.mark.count)
	err = s.moveLists(math.MaxInt) // their sessions look live
	if err == nil {
		err = s.db.Update(func(tx *bbolt.Tx) error { return errors.Join(deleteLive(tx), putEnds(tx, count)) })
	}
	if err != nil {
		return fmt.Errorf("delete the sessions of a backup from %s: %w", s.db.Path(), err)
	}
	s.raiseMark(count)
	s.recordMark(wasMarked)
	return nil
}

// recordMark records in the session file whether it has a mark now. On a host that can't keep one, the record must go,
// or every start would look like a restore.
func (s *Store) recordMark(wasMarked bool) {
	if s.mark.written == wasMarked {
		return
	}

	// The agent must start on a full disk, and the next start tries again.
	_ = s.db.Update(func(tx *bbolt.Tx) error {
		if wasMarked {
			return tx.Bucket(bucketMeta).Delete(keyMarked)
		}
		return tx.Bucket(bucketMeta).Put(keyMarked, []byte{1})
	})
}

// FinishRestore notes that the caller has made up for the ends that a restore has lost. Until then, each Open finds the
// restore again.
func (s *Store) FinishRestore() error { return os.Remove(filepath.Join(s.cfg.Dir, RestoredName)) }

// deleteLive deletes the sessions that have not ended. It leaves damaged records for Load to report.
func deleteLive(tx *bbolt.Tx) error {
	sessions := tx.Bucket(bucketSessions)
	var live [][]byte
	_ = sessions.ForEach(func(_, b []byte) error { // the function returns no error
		if r, err := decode(b); err == nil && r.Ended == nil {
			live = append(live, r.ID[:])
		}
		return nil
	})
	for _, id := range live {
		if err := sessions.Delete(id); err != nil {
			return err
		}
	}
	return nil
}

// Restored reports whether Open has found a session file that has lost ends, and deleted its live sessions.
func (s *Store) Restored() bool { return s.restored }
