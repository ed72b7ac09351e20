// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	segmentSize = 16 << 20 // bytes
	// reserve is allocated ahead of the last line, so that kills are recorded when the disk is full.
	reserve = 1 << 20
)

// Config of a Writer.
type Config struct {
	Dir string
	GID int // this group can read the files
	// Keep is how long files are kept. No file is deleted earlier. Otherwise an attacker who controls the proxy process could remove old
	// records by writing many new ones.
	Keep time.Duration
	// MaxSize is the maximum size of all files in bytes. Only kills are recorded beyond it.
	MaxSize int64
}

// Writer appends records. It is not safe for concurrent use.
type Writer struct {
	Config
	last  position
	file  *os.File // the last segment
	size  int64    // of file
	older int64    // the size of all other segments
	head  *os.File
}

// ErrFull means that a record was refused because the disk or the trail is full.
var ErrFull = errors.New("the audit trail is full")

// Open continues the trail in a directory, or begins one.
func Open(c Config) (*Writer, error) {
	if err := errors.Join(os.MkdirAll(c.Dir, 0o750), format.Claim(c.Dir)); err != nil {
		return nil, fmt.Errorf("audit trail: %w", err)
	}
	if err := errors.Join(os.Chown(c.Dir, 0, c.GID), os.Chmod(c.Dir, 0o750)); err != nil {
		return nil, fmt.Errorf("audit trail: %w", err)
	}
	w := &Writer{Config: c, last: readHead(c.Dir)}
	var err error
	if w.head, err = w.open(filepath.Join(c.Dir, headFile)); err != nil {
		return nil, err
	}
	if err := w.resume(); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

func (w *Writer) open(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o640)
	if err != nil {
		return nil, fmt.Errorf("audit trail: %w", err)
	}
	if err := errors.Join(f.Chown(0, w.GID), f.Chmod(0o640)); err != nil {
		return nil, errors.Join(fmt.Errorf("audit trail: %w", err), f.Close())
	}
	return f, nil
}

// resume opens the last segment. If a crash has left an incomplete line at its end, resume removes it. The record of that line was never
// acknowledged.
func (w *Writer) resume() error {
	names, err := segments(w.Dir)
	if err != nil || len(names) == 0 {
		return errors.Join(err, w.begin())
	}
	content, err := os.ReadFile(names[len(names)-1])
	if err != nil {
		return fmt.Errorf("audit trail: %w", err)
	}
	whole := content[:bytes.LastIndexByte(content, '\n')+1]
	if lines := bytes.TrimSuffix(whole, []byte("\n")); len(lines) > 0 {
		text := lines[bytes.LastIndexByte(lines, '\n')+1:]
		var l line
		// Only a crash leaves lines after the head. Otherwise the trail goes on from the head, so that a restart hides no change from Verify.
		if json.Unmarshal(text, &l) == nil && l.N > w.last.N {
			w.last = position{l.N, sha256.Sum256(text)}
		}
	}
	if w.file, err = w.open(names[len(names)-1]); err != nil {
		return err
	}
	w.size = int64(len(whole))
	if len(whole) < len(content) { // otherwise Truncate would only free the reserve
		err = w.file.Truncate(w.size)
	}
	return errors.Join(err, w.measure())
}

// begin starts a new segment. It fails on a full disk. The last segment then stays in use, because it has the reserve.
func (w *Writer) begin() error {
	f, err := w.open(segmentName(w.Dir, w.last.N+1))
	if err != nil {
		return err
	}
	if w.file != nil {
		if err := allocate(f, 0, reserve); err != nil {
			return errors.Join(err, f.Close(), os.Remove(f.Name()), w.measure())
		}
		err = errors.Join(w.file.Truncate(w.size), w.file.Close()) // frees the reserve
	}
	w.file, w.size = f, 0
	return errors.Join(err, w.head.Sync(), w.measure()) // while the segment is empty, only the head has the last line
}

// measure deletes old segments, and adds up the others.
func (w *Writer) measure() error {
	names, err := segments(w.Dir)
	w.older = 0
	for _, name := range names {
		info, statErr := os.Stat(name)
		switch {
		case statErr != nil:
			err = errors.Join(err, statErr)
		case name == w.file.Name():
		case time.Since(info.ModTime()) > w.Keep:
			err = errors.Join(err, os.Remove(name))
		default:
			w.older += info.Size()
		}
	}
	return err
}

// Close closes the files.
func (w *Writer) Close() error {
	err := w.head.Close()
	if w.file != nil {
		err = errors.Join(err, w.file.Close())
	}
	return err
}

// Append adds records, and returns when they are on the disk. With an error, none of them is in the trail. Urgent records may use the
// space that is reserved for them.
func (w *Writer) Append(urgent bool, records ...[]byte) error {
	if w.size >= segmentSize {
		if err := w.begin(); err != nil && !urgent {
			return fmt.Errorf("%w: %w", ErrFull, err)
		}
	}
	var text bytes.Buffer
	last := w.last
	for _, r := range records {
		start := text.Len()
		fmt.Fprintf(&text, `{"n":%d,"prev":"%s","record":`, last.N+1, last.Hash)
		if len(r) > MaxRecord || json.Compact(&text, r) != nil { // only a compromised proxy process sends such records
			text.Truncate(start)
			fmt.Fprintf(&text, `{"n":%d,"prev":"%s","record":%q`, last.N+1, last.Hash, "refused: not a record")
		}
		text.WriteString("}")
		last = position{last.N + 1, sha256.Sum256(text.Bytes()[start:])}
		text.WriteString("\n")
	}
	if !w.makeRoom(int64(text.Len())) && !urgent {
		return fmt.Errorf("%w: only kills are recorded until there is room", ErrFull)
	}
	if _, err := w.file.WriteAt(text.Bytes(), w.size); err != nil {
		return errors.Join(fmt.Errorf("%w: %w", ErrFull, err), w.file.Truncate(w.size))
	}
	if err := unix.Fdatasync(int(w.file.Fd())); err != nil {
		return fmt.Errorf("audit trail: %w", err)
	}
	w.size += int64(text.Len())
	w.last = last
	return w.writeHead()
}

// makeRoom reports whether there is room for n more bytes and the reserve. A full trail begins no new segment, so old ones are deleted here, too.
func (w *Writer) makeRoom(n int64) bool {
	fits := func() bool { return allocate(w.file, w.size, n+reserve) == nil && w.older+w.size <= w.MaxSize }
	return fits() || w.measure() == nil && fits()
}

// writeHead may leave an older head after a crash, but never a newer one.
func (w *Writer) writeHead() error {
	b, err := json.Marshal(w.last)
	if err != nil {
		return err
	}
	_, err = w.head.WriteAt(fmt.Appendf(nil, "%-120s\n", b), 0) // always the same length
	return err
}

// allocate reserves length bytes behind the end of a file.
func allocate(f *os.File, end, length int64) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, end, length)
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil
	}
	return err
}
