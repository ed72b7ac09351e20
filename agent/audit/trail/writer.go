// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	segmentSize = 16 << 20 // bytes
	// reserve is allocated ahead of the last line, so that actions of administrators are recorded when the disk is full.
	reserve = 1 << 20
)

// Config of a Writer.
type Config struct {
	Dir string
	GID int // this group can read the files
	// Keep is how long files are kept. No file is deleted earlier. Otherwise an attacker who controls the proxy process could remove old
	// records by writing many new ones.
	Keep time.Duration
	// MaxSize is the size of all files in bytes beyond which only sign-ins, ends and actions of administrators are
	// recorded. These can add half as much again.
	MaxSize int64
}

// Writer appends records. It is not safe for concurrent use.
type Writer struct {
	Config
	limits atomic.Pointer[limits] // in place of those of Config
	state  head
	file   *os.File // the last segment
	size   int64    // of file
	older  int64    // the size of all other segments
	head   *os.File

	window   time.Duration // see syncWindow
	unsynced *group        // nil: all lines are on the disk
}

// Open continues the trail in a directory, or begins one.
func Open(c Config) (*Writer, error) {
	if err := errors.Join(os.MkdirAll(c.Dir, 0o750), format.Claim(c.Dir)); err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	if err := errors.Join(os.Chown(c.Dir, os.Geteuid(), c.GID), os.Chmod(c.Dir, 0o750)); err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	state, hasHead := readHead(c.Dir)
	w := &Writer{Config: c, state: state, window: syncWindow}
	w.SetLimits(c.Keep, c.MaxSize)
	var err error
	if w.head, err = w.open(filepath.Join(c.Dir, headFile)); err != nil {
		return nil, err
	}
	if err := w.resume(hasHead); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// CheckOpen returns an error if Open could not continue the trail in a directory. It changes nothing.
func CheckOpen(dir string) error {
	names, err := segments(dir)
	if err == nil && len(names) == 0 {
		err = fmt.Errorf("%s has no records", dir)
	}
	if err == nil {
		err = format.Check(dir)
	}
	if err == nil {
		for _, path := range []string{filepath.Join(dir, headFile), names[len(names)-1]} {
			f, openErr := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW, 0)
			if err = errors.Join(err, openErr); f != nil {
				_ = f.Close() // nothing was written
			}
		}
	}
	if err != nil {
		return fmt.Errorf("can't reopen the audit log: %w", err)
	}
	return nil
}

func (w *Writer) open(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o640)
	if err != nil {
		return nil, fmt.Errorf("audit log: %w", err)
	}
	if err := errors.Join(f.Chown(os.Geteuid(), w.GID), f.Chmod(0o640)); err != nil {
		return nil, errors.Join(fmt.Errorf("audit log: %w", err), f.Close())
	}
	return f, nil
}

// resume opens the last segment. If a crash has left an incomplete line at its end, resume removes it. The record of that line was never
// acknowledged.
func (w *Writer) resume(hasHead bool) error {
	names, err := segments(w.Dir)
	if err != nil {
		return fmt.Errorf("audit log: %w", err)
	}
	if len(names) == 0 {
		w.state.First = max(w.state.First, 1)
		_ = w.writeHead() // as below
		return w.begin()
	}
	w.state.First = cmp.Or(w.state.First, firstIn(names[0]))
	if !hasHead {
		w.state.N = max(firstIn(names[len(names)-1]), 1) - 1 // for a segment without lines
	}
	content, err := os.ReadFile(names[len(names)-1])
	if err != nil {
		return fmt.Errorf("audit log: %w", err)
	}
	whole := content[:bytes.LastIndexByte(content, '\n')+1]
	if lines := bytes.TrimSuffix(whole, []byte("\n")); len(lines) > 0 {
		text := lines[bytes.LastIndexByte(lines, '\n')+1:]
		var l line
		// Only a crash leaves lines after the head. Otherwise the trail goes on from the head, so that a restart hides no change from Verify.
		if json.Unmarshal(text, &l) == nil && l.N > w.state.N {
			w.state.position = position{l.N, sha256.Sum256(text)}
		}
	}
	if !hasHead {
		w.state.Lost = w.state.N // so that the new head hides nothing from Verify
	}
	if w.file, err = w.open(names[len(names)-1]); err != nil {
		return err
	}
	w.size = int64(len(whole))
	if len(whole) < len(content) { // otherwise Truncate would only free the reserve
		err = w.truncate()
	}
	if unix.Fdatasync(int(w.file.Fd())) == nil { // a crash can have left lines that are not on the disk yet
		_ = w.writeHead() // the agent must start on a full disk; each record tries again
	}
	return errors.Join(err, w.measure())
}

// Close closes the files.
func (w *Writer) Close() error {
	w.sync()
	err := w.head.Close()
	if w.file != nil {
		err = errors.Join(err, w.file.Close())
	}
	return err
}

// Append adds records, and returns when they are on the disk. It returns an error if one of them is not in the trail.
// Urgent records count as actions of administrators, and others as sign-ins.
func (w *Writer) Append(urgent bool, records ...[]byte) error {
	entries := make([]entry, len(records))
	for i, r := range records {
		if entries[i].record = r; urgent {
			entries[i].class = classAdmin
		}
	}
	w.append(entries)
	for _, e := range entries {
		if e.err != nil {
			return e.err
		}
	}
	return nil
}

// entry is a record on its way to the disk.
type entry struct {
	class  class
	record []byte
	err    error // why it is not in the trail
}

// append is put, and returns when the entries are on the disk.
func (w *Writer) append(entries []entry) {
	w.put(entries)
	w.sync()
}

// put writes the entries that have room, and sets the error of the others. On a full disk, only actions of
// administrators have room: in the reserve. The next sync can still set errors.
func (w *Writer) put(entries []entry) {
	var diskErr error
	if w.size >= segmentSize {
		w.sync()
		diskErr = w.begin()
	} else if w.older+w.size >= w.limits.Load().maxSize {
		w.sync()
		_ = w.measure() // tidy reports the error
	}
	text, next := w.lines(entries)
	if len(text) > 0 && diskErr == nil {
		diskErr = allocate(w.file, w.size, int64(len(text))+reserve)
	}
	if diskErr != nil {
		for i := range entries {
			if entries[i].class != classAdmin {
				entries[i].err = fmt.Errorf("%w: only administrator actions are recorded until space is available: %w",
					ErrFull, diskErr)
			}
		}
		text, next = w.lines(entries)
	}
	w.write(entries, text, next)
}

// lines returns the lines of the entries without an error, and the head after them. It sets the error of entries that
// are over their budget.
func (w *Writer) lines(entries []entry) ([]byte, head) {
	const aroundRecord = 128 // bytes of a line, at most
	size := 0
	for i := range entries {
		size += len(entries[i].record) + aroundRecord
	}

	var text bytes.Buffer
	text.Grow(size)
	next, l := w.state, *w.limits.Load()
	next.Used.leak(time.Now(), l)
	for i := range entries {
		e, start := &entries[i], text.Len()
		if e.err != nil {
			continue
		}
		text.Write(next.appendNextStart(text.AvailableBuffer()))
		// only a compromised proxy process sends such records
		if len(e.record) > MaxRecord || json.Compact(&text, e.record) != nil {
			text.WriteString(`"refused: not a record"`) // after an error, Compact has written nothing
		}
		text.WriteString("}\n")
		if e.err = next.Used.take(e.class, int64(text.Len()-start), w.older+w.size+int64(start), l); e.err != nil {
			text.Truncate(start)
			continue
		}
		next.position = position{next.N + 1, sha256.Sum256(text.Bytes()[start : text.Len()-1])}
	}
	return text.Bytes(), next
}

// writeHead may leave an older head after a crash, but never a newer one.
func (w *Writer) writeHead() error {
	b, err := json.Marshal(w.state)
	if err != nil {
		return err
	}
	_, err = w.head.WriteAt(fmt.Appendf(nil, "%-*s\n", headSize-1, b), 0)
	return err
}

// syncHead is writeHead, and returns when the head is on the disk.
func (w *Writer) syncHead() error { return errors.Join(w.writeHead(), w.head.Sync()) }

// allocate reserves length bytes behind the end of a file.
func allocate(f *os.File, end, length int64) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, end, length)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil
	}
	return err
}
