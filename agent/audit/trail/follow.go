// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Last returns the number of the last record in a trail. It is zero if the trail has none.
func Last(dir string) (uint64, error) {
	h, valid := readHead(dir)
	if !valid {
		return 0, fmt.Errorf("audit log in %s: can't read the file %s", dir, headFile)
	}
	return h.N, nil
}

// Follower reads a trail in order while it grows. It is not safe for concurrent use.
type Follower struct {
	dir    string
	after  uint64 // the number of the last line that was read
	file   string // the segment that is being read; empty: none yet
	offset int64  // of the next line in it
}

// Follow returns a Follower for the records after the one with a number.
func Follow(dir string, after uint64) *Follower { return &Follower{dir: dir, after: after} }

// Position returns the number of the last record that Next has returned or skipped.
func (f *Follower) Position() uint64 { return f.after }

// Next returns up to limit records that are on the disk, or none if there are no new ones. It skips what has expired
// and lines that are no records. If the trail was replaced by a shorter one, Next begins at its first record.
// The records are valid also with an error.
func (f *Follower) Next(limit int) (records []api.AuditRecord, err error) {
	last, err := Last(f.dir)
	if err != nil || last == f.after {
		return nil, err
	}
	if last < f.after {
		*f = Follower{dir: f.dir}
	}
	names, err := segments(f.dir)
	for i, name := range names {
		if err != nil || len(records) == limit || f.after == last {
			break
		}
		if name < f.file || i+1 < len(names) && firstIn(names[i+1]) <= f.after+1 {
			continue
		}
		if name != f.file {
			f.file, f.offset = name, 0
		}
		records, err = f.read(records, limit, last)
	}
	if err != nil {
		return records, fmt.Errorf("read audit log: %w", err)
	}
	return records, nil
}

// read appends records of the current segment. It stops at line last, because later lines may still be taken back.
func (f *Follower) read(records []api.AuditRecord, limit int, last uint64) ([]api.AuditRecord, error) {
	file, err := os.Open(f.file)
	if errors.Is(err, os.ErrNotExist) {
		return records, nil // it has expired meanwhile
	}
	if err != nil {
		return records, err
	}
	defer file.Close() // read only
	if _, err := file.Seek(f.offset, io.SeekStart); err != nil {
		return records, err
	}
	for lines := bufio.NewReaderSize(file, 2*MaxRecord); len(records) < limit && f.after < last; {
		text, err := lines.ReadSlice('\n')
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return records, err
		}
		f.offset += int64(len(text))
		var l line
		if json.Unmarshal(text, &l) != nil || l.N <= f.after || l.N > last {
			continue
		}
		f.after = l.N
		if r := (api.AuditRecord{}); json.Unmarshal(l.Record, &r) == nil {
			records = append(records, r)
		}
	}
	return records, nil
}
