// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// syncWindow is how long a record of a connection or a refusal waits for others, so that one sync serves them all. It is
// in the file meanwhile, so only a crash of the host can lose it. All other records are synced at once.
const syncWindow = 100 * time.Millisecond

// group is the lines that are in the last segment, but perhaps not on the disk. The head file does not count them yet.
type group struct {
	entries [][]entry
	size    int64 // of the segment before them
	state   head  // before them
}

// write appends the lines of entries to the last segment, and makes next the state.
func (w *Writer) write(entries []entry, text []byte, next head) {
	if len(text) == 0 {
		return
	}
	if _, err := w.file.WriteAt(text, w.size); err != nil {
		fail(entries, errors.Join(fmt.Errorf("%w: %w", ErrFull, err), w.file.Truncate(w.size)))
		return
	}
	if w.unsynced == nil {
		w.unsynced = &group{size: w.size, state: w.state}
	}
	w.unsynced.entries = append(w.unsynced.entries, entries)
	if w.size == 0 {
		next.Begun = time.Now()
	}
	w.size, w.state = w.size+int64(len(text)), next
}

// sync brings the written lines to the disk, and then writes the head. If the disk fails, it takes the lines back, and
// sets the errors of their entries. Call it before anything else writes the head.
func (w *Writer) sync() {
	g := w.unsynced
	if w.unsynced = nil; g == nil {
		return
	}
	err := unix.Fdatasync(int(w.file.Fd()))
	if err == nil {
		err = w.writeHead()
	} else {
		w.size, w.state = g.size, g.state
		err = errors.Join(fmt.Errorf("audit log: %w", err), w.file.Truncate(w.size))
	}
	for _, entries := range g.entries {
		fail(entries, err)
	}
}

// fail sets the error of the entries that have none.
func fail(entries []entry, err error) {
	for i := range entries {
		entries[i].err = cmp.Or(entries[i].err, err)
	}
}
