// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"syscall"
)

// cutoffJournal has the cutoffs that could not be written to the session file because the disk was full. Like journal,
// it reserves its space in advance. It is safe for concurrent use.
//
// Each entry has a length of 4 bytes, and then a cutoff as in the session file. Zeros follow the last entry.
type cutoffJournal struct {
	path string

	mu       sync.Mutex // held across writes, so that no entry arrives between a move and the clearing
	file     *os.File   // nil if the disk had no room for it
	reserved bool
	entries  []storedCutoff // oldest first
	used     int            // bytes
}

// cutoffJournalSize is enough for some 3,000 cutoffs.
const cutoffJournalSize = 1 << 20

// openCutoffJournal also works on a full disk, where an earlier release has left no such file.
func openCutoffJournal(path string) (*cutoffJournal, error) {
	j := &cutoffJournal{path: path}
	err := j.reserveLocked()
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = nil // move tries again
	}
	if err == nil && j.file != nil {
		err = j.load()
	}
	if err != nil {
		_ = j.Close() // err is more important
		return nil, fmt.Errorf("open journal %s: %w", path, err)
	}
	return j, nil
}

// reserveLocked opens the file and allocates its blocks, unless that is done. It keeps the content.
func (j *cutoffJournal) reserveLocked() (err error) {
	if j.reserved {
		return nil
	}
	if j.file == nil {
		if j.file, err = os.OpenFile(j.path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
			return err
		}
	}
	before, err := j.file.Stat()
	if err != nil {
		return err
	}
	if err := syscall.Fallocate(int(j.file.Fd()), 0, 0, cutoffJournalSize); err != nil {
		_ = j.file.Truncate(before.Size()) // a part of the reserve would take the last blocks from the session file
		return fmt.Errorf("reserve space: %w", err)
	}
	j.reserved = true
	return nil
}

// load reads the entries. It stops at one that was not written completely, which the next one overwrites.
func (j *cutoffJournal) load() error {
	rest, err := io.ReadAll(io.NewSectionReader(j.file, 0, cutoffJournalSize))
	for err == nil && len(rest) > 4 {
		size := 4 + int64(binary.BigEndian.Uint32(rest))
		var m storedCutoff
		if size > int64(len(rest)) || decodeEntry(rest[4:size], &m) != nil {
			break
		}
		j.entries, j.used, rest = append(j.entries, m), j.used+int(size), rest[size:]
	}
	return err
}

// add adds a cutoff, and returns when it is on the disk.
func (j *cutoffJournal) add(m storedCutoff) error {
	entry := encodeEntry(m)
	entry = append(binary.BigEndian.AppendUint32(nil, uint32(len(entry))), entry...)
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.file == nil || j.used+len(entry) > cutoffJournalSize {
		return errors.New("the space reserved for kills and locks is used up")
	}
	if err := j.writeLocked(entry, j.used); err != nil {
		return err
	}
	j.entries, j.used = append(j.entries, m), j.used+len(entry)
	return nil
}

func (j *cutoffJournal) writeLocked(b []byte, at int) error {
	_, err := j.file.WriteAt(b, int64(at))
	if err == nil {
		err = syscall.Fdatasync(int(j.file.Fd()))
	}
	if err != nil {
		return fmt.Errorf("journal of kills and locks: %w", err)
	}
	return nil
}

func (j *cutoffJournal) empty() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.entries) == 0
}

func (j *cutoffJournal) list() []storedCutoff {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.entries)
}

// move passes the entries to save, if there are any. If save succeeds, move empties the journal.
func (j *cutoffJournal) move(save func([]storedCutoff) error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	_ = j.reserveLocked() // without the reserve, add reports the full disk
	if len(j.entries) == 0 {
		return nil
	}
	if err := save(j.entries); err != nil {
		return err
	}
	zeros := make([]byte, j.used)
	j.entries, j.used = nil, 0 // also after an error: load would not find an entry behind zeros
	return j.writeLocked(zeros, 0)
}

func (j *cutoffJournal) Close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.file == nil {
		return nil
	}
	return j.file.Close()
}
