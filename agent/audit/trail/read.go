// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Report describes an intact trail.
type Report struct {
	First uint64    `json:"first"` // older lines were deleted because of their age
	Last  uint64    `json:"last"`
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	Hash  string    `json:"hash"` // of the last line. It covers all lines before it, so keep a copy on another host.
}

// Fault is the first place where a trail was changed.
type Fault struct {
	File    string
	Line    int
	Problem string
}

func (f *Fault) Error() string { return fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Problem) }

// Verify reads the whole trail. Its error is a *Fault if a line was changed, removed, added or moved.
func Verify(dir string) (Report, error) {
	var r Report
	var last position
	head, hasHead := readHead(dir)
	place := Fault{File: filepath.Join(dir, headFile), Line: 1}
	err := eachLine(dir, func(file string, number int, text []byte) error {
		place = Fault{File: file, Line: number}
		var l line
		if err := json.Unmarshal(text, &l); err != nil {
			return &Fault{file, number, "the line is not a record: " + err.Error()}
		}
		switch {
		case last.N == 0 && file != segmentName(dir, l.N):
			return &Fault{file, number, fmt.Sprintf("the records before record %d are missing in this file", l.N)}
		case last.N == 0: // the first line that is kept
			r.First = l.N
		case l.N != last.N+1:
			return &Fault{file, number, fmt.Sprintf("record %d follows record %d", l.N, last.N)}
		case l.Prev != last.Hash:
			return &Fault{file, number, fmt.Sprintf("record %d was changed, or this one was", last.N)}
		}
		last = position{l.N, sha256.Sum256(text)}
		if last.N == head.N && last.Hash != head.Hash {
			return &Fault{file, number, "this record was changed"}
		}
		var rec api.AuditRecord
		if json.Unmarshal(l.Record, &rec) == nil {
			if r.Since.IsZero() {
				r.Since = rec.Time
			}
			r.Until = rec.Time
		}
		return nil
	})
	r.Last, r.Hash = last.N, last.Hash.String()
	if errors.Is(err, os.ErrNotExist) && hasHead && r.Last == 0 {
		return r, &Fault{place.File, 1, fmt.Sprintf("all files of the trail are missing, up to record %d", head.N)}
	}
	if err != nil {
		return r, err
	}
	return r, verifyEnds(dir, &r, head, hasHead, place)
}

// verifyEnds checks that no line is missing at the beginning or the end. Before is the head from before the lines were
// read, and end is the place of the last line.
func verifyEnds(dir string, r *Report, before head, hadHead bool, end Fault) error {
	now, _ := readHead(dir) // files may have expired meanwhile
	fault := func(problem string) error { return &Fault{filepath.Join(dir, headFile), 1, problem} }
	if !hadHead {
		// Older releases leave the file empty until the first record.
		if info, err := os.Stat(filepath.Join(dir, headFile)); err == nil && info.Size() == 0 && r.Last == 0 {
			return nil
		}
		return fault("this file is missing or damaged, so records may be missing at both ends of the trail")
	}
	switch next := max(r.Last+1, now.First); {
	case now.First != 0 && r.First > now.First:
		return &Fault{segmentName(dir, r.First), 1,
			fmt.Sprintf("records %d to %d are missing before this file, and have not expired", now.First, r.First-1)}
	case next <= before.N:
		end.Problem = fmt.Sprintf("records %d to %d are missing after this line", next, before.N)
		return &end
	case now.Lost != 0 && now.Lost >= now.First:
		return fault(fmt.Sprintf("this file was missing when the agent started after record %d, so records may be missing "+
			"before record %d and after record %d", now.Lost, now.First, now.Lost))
	}
	return nil
}

// eachLine calls visit for each whole line, without its newline. The text is valid until visit returns.
func eachLine(dir string, visit func(file string, number int, text []byte) error) error {
	names, err := existingSegments(dir)
	for _, name := range names {
		if err := linesOf(name, visit); err != nil {
			return err
		}
	}
	return err
}

// existingSegments is like segments, but returns an error if there are none.
func existingSegments(dir string) ([]string, error) {
	if err := format.Check(dir); err != nil {
		return nil, fmt.Errorf("audit trail: %w", err)
	}
	names, err := segments(dir)
	if err == nil && len(names) == 0 {
		err = os.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("audit trail in %s: %w", dir, err)
	}
	return names, nil
}

func linesOf(name string, visit func(file string, number int, text []byte) error) error {
	f, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil // it was deleted meanwhile
	}
	if err != nil {
		return fmt.Errorf("audit trail: %w", err)
	}
	defer f.Close() // read only
	lines := bufio.NewReaderSize(f, 2*MaxRecord)
	for number := 1; ; number++ {
		text, err := lines.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF): // what follows the last newline is being written
			return nil
		case errors.Is(err, bufio.ErrBufferFull):
			return &Fault{name, number, "the line is too long for a record"}
		case err != nil:
			return fmt.Errorf("audit trail: %w", err)
		}
		if err := visit(name, number, text[:len(text)-1]); err != nil {
			return err
		}
	}
}
