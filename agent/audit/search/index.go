// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
)

// Limits of an index.
const (
	maxGapsPerFile = 64 // further ones are merged
	maxCrashes     = 256
	maxServices    = 16384 // names
	maxNewFiles    = 16    // that searches of records wait for
)

// index says which files a search must read. It has about a fiftieth of their size, and never changes.
type index struct {
	files     []*file
	expired   uint32 // files that were before them. It is the number of files[0].
	unsettled tracker
	services  map[string]bool // that had connections, by their names with and without the host
	people    *people         // nil without files
	sums      map[sumID]bool  // in the last file
	isOutline bool            // only the last file was read: see outline

	lastLine   uint64
	lastTime   time.Time   // of the last record
	lastUse    time.Time   // of the last record of a connection or a close
	lastNoRoom time.Time   // of the last sum for lack of room
	crashes    []time.Time // the last maxCrashes; later indexes share it, so never change it in place
}

// file describes a file of the trail.
type file struct {
	path     string
	size     int64 // later lines are not in the index
	modified time.Time
	records  span // only an estimate if isUnread or err is set
	isUnread bool
	err      error  // why the index lacks some or all of its lines
	gaps     []span // in which records were lost
	restores []span // in which records were lost if the trail is from a backup

	blocks []block // of the histories that were settled at the end of this file
}

// sumID identifies a sum, whether it still grows or is written.
type sumID struct {
	since   int64
	session session.ID
}

func idOf(sum *api.AuditRecord) sumID { return sumID{sum.Repeats.Since.UnixNano(), sum.Session} }

// indexer keeps the index of a trail up to date. It is safe for concurrent use.
type indexer struct {
	dir     string
	isReady atomic.Bool // it has read the whole trail, so load is fast

	turn chan struct{} // holds a value while somebody uses the fields below

	complete *index // of all files but the last
	latest   *index // of all files
}

func newIndexer(dir string) *indexer {
	return &indexer{dir: dir, turn: make(chan struct{}, 1), complete: &index{}, latest: &index{}}
}

// load returns the index of the trail as it is now. If ctx ends first, the next call goes on with the work.
func (x *indexer) load(ctx context.Context) (*index, error) {
	select {
	case x.turn <- struct{}{}:
		defer func() { <-x.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("read the audit log: %w", ctx.Err())
	}

	files, err := listFiles(x.dir)
	if err != nil {
		return nil, err
	}
	if slices.EqualFunc(x.latest.files, files, isSameFile) {
		x.isReady.Store(true)
		return x.latest, nil
	}

	x.complete = x.complete.withoutExpired(files)
	known := len(x.complete.files)
	if known >= len(files) || !slices.EqualFunc(x.complete.files, files[:known], isSameFile) {
		x.complete = &index{} // somebody has changed the trail
	}
	if len(files)-len(x.complete.files) > maxNewFiles {
		x.isReady.Store(false)
	}

	next := x.complete
	for _, f := range files[len(next.files):] {
		x.complete = next
		next, err = next.with(ctx, f)
		if err != nil {
			return nil, err
		}
	}
	x.latest = next
	x.isReady.Store(true)
	return next, nil
}

// refresh is load for Run. It begins anew if a file has become readable.
func (x *indexer) refresh(ctx context.Context) {
	loaded, err := x.load(ctx)
	isMended := func(f *file) bool { return f.err != nil && f.eachLine(ctx, func(uint32, []byte) {}) == nil }
	if err != nil || !slices.ContainsFunc(loaded.files, isMended) { // a search meets the same error, and reports it
		return
	}

	x.turn <- struct{}{}
	x.complete = &index{}
	x.latest = &index{}
	<-x.turn

	_, _ = x.load(ctx) // as above
}

func listFiles(dir string) (files []*file, err error) {
	paths, err := trail.Files(dir)
	if err != nil {
		return nil, err
	}

	for _, path := range paths {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrPermission): // for the directory
			return nil, fmt.Errorf("read the audit log: %w", err)
		case err != nil: // it has expired just now, or the numbers of the lines show a gap
		default:
			files = append(files, &file{path: path, size: info.Size(), modified: info.ModTime()})
		}
	}
	return files, nil
}

func isSameFile(a, b *file) bool {
	return a.path == b.path && a.size == b.size && a.modified.Equal(b.modified)
}

// withoutExpired returns an index that begins with the first of the present files.
func (x *index) withoutExpired(present []*file) *index {
	gone := slices.IndexFunc(x.files, func(f *file) bool { return len(present) > 0 && f.path == present[0].path })
	if gone <= 0 {
		return x
	}

	next := *x
	next.files = slices.Clone(x.files[gone:])
	next.expired += uint32(gone)
	next.unsettled = x.unsettled.clone()
	next.unsettled.forgetBefore(next.expired)
	return &next
}

// with returns an index that also has the next file. It completes f. It fails only if ctx ends.
func (x *index) with(ctx context.Context, f *file) (*index, error) {
	next := *x
	next.files = append(slices.Clip(x.files), f)
	next.unsettled = x.unsettled.clone()
	next.sums = map[sumID]bool{}
	next.services = map[string]bool{}
	maps.Copy(next.services, x.services)
	if next.people == nil {
		next.people = &people{byID: map[personID]*person{}}
	}

	damaged := false // a line since the last record
	err := f.eachLine(ctx, func(offset uint32, text []byte) {
		l, ok := trail.Skim(text)
		if !ok {
			damaged = true
			return
		}

		if damaged || (next.lastLine != 0 && l.N != next.lastLine+1) {
			f.gaps = addLoss(f.gaps, spanOfTimes(next.lastTime, l.Record.Time))
		}
		damaged = false
		next.add(&l, place{x.expired + uint32(len(x.files)), offset})
	})
	if err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		f.err = err
		f.records.include(earliestAfter(x.lastTime))
		f.records.include(f.latest())
	}

	if damaged {
		f.gaps = addLoss(f.gaps, spanOfTimes(next.lastTime, f.modified))
	}
	f.blocks = blocksOf(next.unsettled.settle(next.lastTime), next.gaps(), next.crashes)
	return &next, nil
}

// add adds a line of the last file.
func (x *index) add(l *trail.Line, at place) {
	r := &l.Record
	f := x.files[at.file-x.expired]
	x.lastLine = l.N
	x.lastTime = r.Time
	f.records.include(r.Time)
	x.unsettled.add(r, l.N, at)
	x.people.note(r)

	if !r.Repeats.Since.IsZero() {
		x.sums[idOf(r)] = true
		f.records.include(r.Repeats.Since)
	}

	if isCrash(r) {
		x.crashes = append(slices.Clip(x.crashes), r.Time)
		x.crashes = x.crashes[max(len(x.crashes)-maxCrashes, 0):]
	}
	if r.Repeats.NoRoom {
		x.lastNoRoom = r.Time
	}

	switch {
	case r.Action == api.AuditGap:
		f.gaps = addLoss(f.gaps, x.gapUntil(r.Time))
	case isRestore(r):
		f.restores = addLoss(f.restores, x.lossByRestore(r.Time))
	case r.Action == api.AuditConnection, r.Action == api.AuditClose:
		x.lastUse = r.Time
		if !x.services[r.Service] && len(x.services) < maxServices {
			name := strings.Clone(r.Service)
			x.services[name] = true
			x.services[servicename.Plain(name)] = true
		}
	}
}

// hasExpired reports whether the first file of the trail is gone. A file is named after the number of its first line.
func (x *index) hasExpired() bool {
	return len(x.files) > 0 && filepath.Base(x.files[0].path) != "audit-000000000001.jsonl"
}
