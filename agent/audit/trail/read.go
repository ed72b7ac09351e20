// SPDX-License-Identifier: Apache-2.0

package trail

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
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

// Verify reads the whole trail. Its error is a *Fault if a line was changed, removed, added or moved. Before each file,
// it calls progress, which may be nil, with the number of files that it has read, and the number of all.
func Verify(dir string, progress func(read, all int)) (Report, error) {
	head, hasHead := readHead(dir)
	names, err := existingSegments(dir)
	if errors.Is(err, os.ErrNotExist) && hasHead {
		return Report{}, &Fault{filepath.Join(dir, headFile), 1,
			fmt.Sprintf("all audit log files are missing, up to record %d", head.N)}
	}
	if err != nil {
		return Report{}, err
	}

	c := chain{dir: dir, head: head.position, place: Fault{File: filepath.Join(dir, headFile), Line: 1}}
	for i, name := range names {
		if progress != nil {
			progress(i, len(names))
		}
		if err := linesOf(name, c.add); err != nil {
			return c.report, err
		}
	}
	if err := c.decodeLast(); err != nil {
		return c.report, err
	}

	c.report.Last = c.last.N
	c.report.Hash = c.last.Hash.String()
	return c.report, verifyEnds(dir, &c.report, head, hasHead, c.place)
}

// chain checks the lines of a trail in their order. A line is intact if the next one begins with its hash, so only the
// first line, the last one and those around a fault are decoded.
type chain struct {
	dir    string
	head   position
	report Report

	last  position
	text  []byte // of the last line
	place Fault  // of the last line
	start []byte // of the line that must follow it
}

// add takes the next line.
func (c *chain) add(file string, number int, text []byte) error {
	n := c.last.N + 1
	if c.last.N == 0 || !bytes.HasPrefix(text, c.start) {
		if err := c.decodeLast(); err != nil {
			return err
		}

		l, err := decodeLine(file, number, text)
		switch {
		case err != nil:
			return err
		case c.last.N == 0 && file != segmentName(c.dir, l.N):
			return &Fault{file, number, fmt.Sprintf("the records before record %d are missing from this file", l.N)}
		case c.last.N == 0: // the first line that is kept
			n = l.N
			c.report.First = l.N
		case l.N != n:
			return &Fault{file, number, fmt.Sprintf("record %d follows record %d", l.N, c.last.N)}
		case l.Prev != c.last.Hash:
			return &Fault{file, number, fmt.Sprintf("either record %d or this record was changed", c.last.N)}
		}
	}

	if _, written, ok := TimeOfLine(text); ok { // a refused record has no time
		c.report.Since = cmp.Or(c.report.Since, written)
		c.report.Until = written
	}

	c.last = position{n, sha256.Sum256(text)}
	c.text = append(c.text[:0], text...)
	c.place = Fault{File: file, Line: number}
	c.start = c.last.appendNextStart(c.start[:0])
	if n == c.head.N && c.last.Hash != c.head.Hash {
		return &Fault{file, number, "this record was changed"}
	}
	return nil
}

// decodeLast checks a line whose hash no other line confirms.
func (c *chain) decodeLast() error {
	if c.last.N == 0 {
		return nil
	}

	_, err := decodeLine(c.place.File, c.place.Line, c.text)
	return err
}

func decodeLine(file string, number int, text []byte) (l line, err error) {
	if err := json.Unmarshal(text, &l); err != nil {
		return l, &Fault{file, number, "the line is not a record: " + err.Error()}
	}
	return l, nil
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
		return fault("this file is missing or damaged, so records may be missing from both ends of the audit log")
	}
	switch next := max(r.Last+1, now.First); {
	case now.First != 0 && r.First > now.First:
		return &Fault{segmentName(dir, r.First), 1,
			fmt.Sprintf("records %d to %d are missing before this file, although they haven't expired", now.First, r.First-1)}
	case next <= before.N:
		end.Problem = fmt.Sprintf("records %d to %d are missing after this line", next, before.N)
		return &end
	case now.Lost != 0 && now.Lost >= now.First:
		return fault(fmt.Sprintf("this file was missing when the agent started after record %d, so records may be missing "+
			"before record %d and after record %d", now.Lost, now.First, now.Lost))
	}
	return nil
}

// existingSegments is like segments, but returns an error if there are none.
func existingSegments(dir string) ([]string, error) {
	if err := format.Check(dir); err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	names, err := segments(dir)
	if err == nil && len(names) == 0 {
		err = os.ErrNotExist
	}
	if err != nil {
		return nil, fmt.Errorf("audit log in %s: %w", dir, err)
	}
	return names, nil
}

// linesOf calls visit for each whole line of a file, without its newline. The text is valid until visit returns.
func linesOf(name string, visit func(file string, number int, text []byte) error) error {
	f, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil // it was deleted meanwhile
	}
	if err != nil {
		return fmt.Errorf("audit log: %w", err)
	}
	defer f.Close() // read only
	lines := bufio.NewReaderSize(f, 2*MaxRecord)
	for number := 1; ; number++ {
		text, err := lines.ReadSlice('\n')
		switch {
		case errors.Is(err, io.EOF): // what follows the last newline is being written
			return nil
		case errors.Is(err, bufio.ErrBufferFull):
			return &Fault{name, number, "the line is too long to be a record"}
		case err != nil:
			return fmt.Errorf("audit log: %w", err)
		}
		if err := visit(name, number, text[:len(text)-1]); err != nil {
			return err
		}
	}
}
