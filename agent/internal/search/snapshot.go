// SPDX-License-Identifier: Apache-2.0

package search

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// snapshot is the trail of a node at one moment. It never changes.
type snapshot struct {
	node  string
	taken time.Time
	index *index
	// unwritten has the sums that wait. For a node of an earlier release, it has all records that it has sent.
	unwritten []api.AuditRecord
	live      []api.ConnectionInfo
}

func (s *Searcher) takeSnapshot(ctx context.Context, withConnections bool) (*snapshot, error) {
	if _, err := s.indexer.load(ctx); err != nil { // this can take long, and the steps below must be close in time
		return nil, err
	}

	snap := &snapshot{node: s.cfg.Node, taken: time.Now(), unwritten: s.cfg.Pending(&api.AuditQuery{})}
	if withConnections {
		snap.live = s.cfg.Connections()
	}

	var err error
	snap.index, err = s.indexer.load(ctx)
	if err != nil {
		return nil, err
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
	return snap, nil
}

func sortByTime(records []api.AuditRecord) {
	slices.SortStableFunc(records, func(a, b api.AuditRecord) int { return a.Time.Compare(b.Time) })
}

// Limits of what a node keeps between the pages of searches.
const (
	maxKept  = 16 // searches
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
	id    string
	value T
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

// put keeps a value, or keeps it longer. It does nothing for an empty ID.
func (k *kept[T]) put(id string, value T) {
	if id == "" {
		return
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	k.searches = slices.DeleteFunc(k.searches, func(s keptSearch[T]) bool { return s.id == id })
	k.searches = append(k.searches, keptSearch[T]{id, value})
	if len(k.searches) > maxKept {
		k.searches = slices.Delete(k.searches, 0, 1)
	}

	if k.timer == nil {
		k.timer = time.AfterFunc(keptTime, k.clear)
	}
	k.timer.Reset(keptTime)
}

func (k *kept[T]) clear() {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.searches = nil
}
