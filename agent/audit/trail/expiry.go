// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"errors"
	"os"
	"time"
)

// SetLimits changes Config.Keep and Config.MaxSize. It is safe for concurrent use with all other methods.
func (w *Writer) SetLimits(keep time.Duration, maxSize int64) {
	w.limits.Store(&limits{keep, maxSize})
}

// tidy closes the last segment when it is old, and deletes those that have expired. So records also expire on a node
// that writes few of them.
func (w *Writer) tidy() error {
	w.sync()
	if w.size > 0 && time.Since(w.state.Begun) > w.limits.Load().segmentAge() {
		return w.begin()
	}
	return w.measure()
}

// begin starts a new segment. It fails on a full disk. The last segment then stays in use, because it has the reserve.
func (w *Writer) begin() error {
	f, err := w.open(segmentName(w.Dir, w.state.N+1))
	if err != nil {
		return err
	}
	if w.file != nil {
		if f.Name() == w.file.Name() { // the head was set back, and the name is in use
			return f.Close()
		}
		if err := allocate(f, 0, reserve); err != nil {
			return errors.Join(err, f.Close(), os.Remove(f.Name()), w.measure())
		}
		err = errors.Join(w.truncate(), w.file.Close()) // frees the reserve
	}
	w.file, w.size = f, 0
	return errors.Join(err, w.head.Sync(), w.measure()) // while the segment is empty, only the head has the last line
}

// truncate cuts the last segment after its last line. It keeps the file's time, which decides when the file expires.
func (w *Writer) truncate() error {
	info, err := w.file.Stat()
	if err != nil {
		return err
	}
	return errors.Join(w.file.Truncate(w.size), os.Chtimes(w.file.Name(), time.Time{}, info.ModTime()))
}

// measure deletes the oldest segments while they have expired, and adds up the others.
func (w *Writer) measure() error {
	names, err := segments(w.Dir)
	w.older = 0
	for i, name := range names {
		info, statErr := os.Stat(name)
		switch {
		case statErr != nil:
			err = errors.Join(err, statErr)
		case name == w.file.Name():
		case w.older == 0 && i+1 < len(names) && time.Since(info.ModTime()) > w.limits.Load().keep:
			if expireErr := w.expire(name, names[i+1]); expireErr != nil {
				w.older, err = w.older+info.Size(), errors.Join(err, expireErr)
			}
		default:
			w.older += info.Size()
		}
	}
	return err
}

// expire deletes the first segment. The head says so before, so that Verify can tell expiry from other deletions.
func (w *Writer) expire(name, next string) error {
	w.state.First = max(w.state.First, firstIn(next))
	if err := w.syncHead(); err != nil {
		return err
	}
	return os.Remove(name)
}
