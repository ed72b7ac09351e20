// SPDX-License-Identifier: Apache-2.0

package search

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
)

// snapshot is the trail of a node at one moment. It never changes.
type snapshot struct {
	node  string
	taken time.Time
	index *index
	// unwritten has the sums that wait.
	unwritten []api.AuditRecord
	live      []api.ConnectionInfo
	gaps      []span // those of the index, and one that has no record yet

	// unsettled returns the accesses that are in no block, oldest first. All pages share them.
	unsettled func() []unsettledAccess
}

// begins returns the time of the oldest record.
func (snap *snapshot) begins() time.Time {
	for _, f := range snap.index.files {
		if !f.records.first.IsZero() {
			return f.records.first
		}
	}
	return snap.taken
}

// indexWait is how long a search of accesses waits for the index. Other nodes wait ten seconds for the answer.
const indexWait = 6 * time.Second

var errIndexing = errors.New("the index is not ready")

// awaitIndex reads the whole trail, or returns errIndexing if that takes too long.
func (s *Searcher) awaitIndex(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, indexWait, errIndexing)
	defer cancel()

	_, err := s.indexer.load(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

func (s *Searcher) takeSnapshot(ctx context.Context, kind resultKind) (*snapshot, error) {
	load := s.indexer.forRecords
	if kind == kindAccesses {
		if err := s.awaitIndex(ctx); err != nil { // first, because the steps below must be close in time
			return nil, err
		}
		load = s.indexer.load
	}

	snap := &snapshot{node: s.self.Name, taken: time.Now(), unwritten: s.cfg.Node.Pending(&api.AuditQuery{})}
	if kind == kindAccesses {
		isDrill := func(c api.ConnectionInfo) bool { return c.Service == session.DrillService }
		snap.live = slices.DeleteFunc(s.cfg.Node.Connections(), isDrill)
	}

	var err error
	snap.index, err = load(ctx)
	if err != nil {
		return nil, err
	}

	snap.gaps = snap.index.gaps()
	if s.cfg.Node.HasUnrecordedGap() {
		snap.gaps = append(snap.gaps, snap.index.gapUntil(snap.taken))
	}

	wasWritten := func(sum api.AuditRecord) bool { return snap.index.sums[idOf(&sum)] }
	snap.unwritten = slices.DeleteFunc(snap.unwritten, wasWritten)

	// Positions must compare by the wall clock, as those in files and cursors do.
	for i := range snap.unwritten {
		sum := &snap.unwritten[i]
		sum.Time = sum.Time.Round(0)
		sum.Repeats.Since = sum.Repeats.Since.Round(0)
	}
	sortByTime(snap.unwritten)

	snap.unsettled = sync.OnceValue(snap.listUnsettled)
	return snap, nil
}

func sortByTime(records []api.AuditRecord) {
	slices.SortStableFunc(records, func(a, b api.AuditRecord) int { return a.Time.Compare(b.Time) })
}

// Limits of what a node keeps between the pages of searches.
const (
	maxKept  = 16 // searches at their first page, and as many at a later one
	keptTime = 10 * time.Minute
)

// kept holds a value for each of the searches that have asked last. The zero value is ready. It is safe for concurrent
// use.
type kept[T any] struct {
	mu       sync.Mutex
	searches []keptSearch[T] // the most recent last
	timer    *time.Timer     // frees all when nobody searches
}

type keptSearch[T any] struct {
	id     string
	value  T
	goesOn bool // it has asked for a second page
}

func (k *kept[T]) get(id string) (value T, found bool) {
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, s := range k.searches {
		if s.id == id {
			return s.value, true
		}
	}
	return value, false
}

// put keeps a value, or keeps it longer. It does nothing for an empty ID. Many callers want only the first page, so a
// new search never takes the place of one that goes on.
func (k *kept[T]) put(id string, value T) {
	if id == "" {
		return
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	goesOn := k.removeLocked(id)
	k.searches = append(k.searches, keptSearch[T]{id, value, goesOn})

	var alike []string
	for _, s := range k.searches {
		if s.goesOn == goesOn {
			alike = append(alike, s.id)
		}
	}
	if len(alike) > maxKept {
		k.removeLocked(alike[0])
	}

	if k.timer == nil {
		k.timer = time.AfterFunc(keptTime, k.clear)
	}
	k.timer.Reset(keptTime)
}

func (k *kept[T]) remove(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.removeLocked(id)
}

func (k *kept[T]) removeLocked(id string) (found bool) {
	before := len(k.searches)
	k.searches = slices.DeleteFunc(k.searches, func(s keptSearch[T]) bool { return s.id == id })
	return len(k.searches) < before
}

func (k *kept[T]) clear() {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.searches = nil
}
