// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"time"

	"github.com/curfew-proxy/curfew/agent/audit/trail"
)

// longAgo is before all records. The zero time would make a span empty.
var longAgo = time.Unix(0, 0)

// forRecords returns an index that is enough to find records. It does not wait until the whole trail is read.
func (x *indexer) forRecords(ctx context.Context) (*index, error) {
	if x.isReady.Load() {
		return x.load(ctx)
	}
	return outline(ctx, x.dir)
}

// outline returns an index of which only the last file is read, for its sums. It knows no accesses and no gaps.
func outline(ctx context.Context, dir string) (*index, error) {
	files, err := listFiles(dir)
	if err != nil || len(files) == 0 {
		return &index{}, err
	}

	x := &index{files: files[:len(files)-1], isOutline: true}
	for _, f := range x.files {
		f.isUnread = true
		f.records = span{longAgo, f.latest()}
	}
	return x.with(ctx, files[len(files)-1])
}

// latest returns a time that no record of the file is after. The times of files are less exact than the clock.
func (f *file) latest() time.Time { return f.modified.Add(time.Second) }

// earliestAfter returns the earliest event that a record can have if it is written after a time, which may be zero.
func earliestAfter(written time.Time) time.Time {
	if written.IsZero() {
		return longAgo
	}
	return written.Add(-sumDelay)
}

// estimate narrows the span of an unread file by its first line, and by the time of the file before it. The latter is
// not enough, because a copy of a trail can have later times.
func (x *index) estimate(ctx context.Context, i int) span {
	if i == 0 {
		return x.files[i].records
	}

	var began time.Time
	_ = x.files[i].linesAt(ctx, []uint32{0}, func(text []byte) bool { // the file before must do after an error
		_, began, _ = trail.TimeOfLine(text)
		return false
	})

	if before := x.files[i-1].modified; began.IsZero() || before.Before(began) {
		began = before
	}
	return span{earliestAfter(began), x.files[i].latest()}
}
