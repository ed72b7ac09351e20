// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/bbolt"

	"github.com/curfew-proxy/curfew/internal/session"
)

// journal has the IDs of sessions whose end could not be written to the session file because the disk was full. The journal has
// its space from the beginning, so it works on a full disk.
//
// It has slots of 20 bytes: an ID and its CRC-32C. A free slot has only zeros.
type journal struct {
	file *os.File

	mu   sync.Mutex
	used []session.ID
}

const (
	journalSlots = 4096
	slotSize     = 20
)

func openJournal(path string) (*journal, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	j := &journal{file: file}
	if err := j.load(); err != nil {
		_ = file.Close() // err is more important
		return nil, fmt.Errorf("open journal %s: %w", path, err)
	}
	return j, nil
}

func (j *journal) load() error {
	// Mode 0 allocates missing blocks and keeps the content.
	if err := syscall.Fallocate(int(j.file.Fd()), 0, 0, journalSlots*slotSize); err != nil {
		return fmt.Errorf("reserve space: %w", err)
	}
	buf := make([]byte, journalSlots*slotSize)
	if _, err := j.file.ReadAt(buf, 0); err != nil {
		return err
	}
	for ; len(buf) > 0; buf = buf[slotSize:] {
		var id session.ID
		copy(id[:], buf)
		if id.IsZero() {
			break
		}
		// Skip a slot that was not written completely.
		if binary.BigEndian.Uint32(buf[len(id):]) == crc32.Checksum(id[:], castagnoli()) {
			j.used = append(j.used, id)
		}
	}
	return nil
}

// add adds an ID, and returns when it is on the disk.
func (j *journal) add(id session.ID) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.used) == journalSlots {
		return errors.New("the journal of ended sessions is full; free up disk space")
	}
	slot := binary.BigEndian.AppendUint32(slices.Clone(id[:]), crc32.Checksum(id[:], castagnoli()))
	_, err := j.file.WriteAt(slot, int64(len(j.used)*slotSize))
	if err == nil {
		err = syscall.Fdatasync(int(j.file.Fd()))
	}
	if err != nil {
		return fmt.Errorf("journal of ended sessions: %w", err)
	}
	j.used = append(j.used, id)
	return nil
}

func (j *journal) ids() []session.ID {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.used)
}

// clearIfApplied empties the journal if all its sessions have ended in the session file, too.
func (j *journal) clearIfApplied(s *Store) error {
	ids := j.ids()
	if len(ids) == 0 {
		return nil
	}
	applied := true
	err := s.db.View(func(tx *bbolt.Tx) error {
		for _, id := range ids {
			b := tx.Bucket(bucketSessions).Get(id[:])
			if b == nil {
				continue // deleted
			}
			r, err := decode(b)
			if err != nil {
				return err
			}
			applied = applied && r.Ended != nil
		}
		return nil
	})
	if err != nil || !applied {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.used) != len(ids) {
		return nil // another ID was added meanwhile
	}
	if _, err := j.file.WriteAt(make([]byte, len(ids)*slotSize), 0); err != nil {
		return fmt.Errorf("clear journal: %w", err)
	}
	j.used = nil
	return syscall.Fdatasync(int(j.file.Fd()))
}

func (j *journal) Close() error { return j.file.Close() }

// applyJournal queues the ends in the journal for the session file.
func (s *Store) applyJournal() error {
	for _, id := range s.journal.ids() {
		var v session.Session
		err := s.db.View(func(tx *bbolt.Tx) (err error) {
			v, err = s.get(tx, id)
			return err
		})
		if err != nil {
			return damaged(s.db.Path(), err)
		}
		if v.Ended == nil {
			v.Ended = &session.End{Reason: session.ReasonKilled, By: session.ByJournal,
				Message: "ended while the disk was full", At: s.cfg.Clock.Wall().Round(time.Second)}
			s.SaveSoon(v)
		}
	}
	return nil
}
