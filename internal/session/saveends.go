// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"fmt"
	"slices"
)

// endsStore is a Store that can keep the end of many sessions as one record.
type endsStore interface {
	// SaveEnds returns when the end is on the disk.
	SaveEnds(ids []ID, end End) error
}

// saveEnds returns when the ends of some sessions are on the disk.
func (t *Table) saveEnds(ids []ID) error {
	var unsaved []*entry
	t.eachOf(ids, func(e *entry) {
		if e.unsaved && e.ended != nil {
			unsaved = append(unsaved, e)
		}
	})
	if store, ok := t.cfg.Store.(endsStore); ok && len(ids) > manyEnds && len(unsaved) > 0 {
		t.saveCommonEnd(store, unsaved)
	}
	var rest []Session
	inParts(t, unsaved, func(e *entry) {
		if e.unsaved {
			rest = append(rest, t.sessionLocked(e))
		}
	})
	if err := t.saveNow(rest); err != nil {
		return fmt.Errorf("end %d sessions: %w", len(rest), err)
	}
	return nil
}

// saveCommonEnd saves the end of the first entry, for all that have it. After a failure they stay unsaved.
func (t *Table) saveCommonEnd(store endsStore, entries []*entry) {
	var end *End
	alike, ids := make([]*entry, 0, len(entries)), make([]ID, 0, len(entries))
	inParts(t, entries, func(e *entry) {
		end = cmp.Or(end, e.ended)
		if compareEnds(e.ended, end) == 0 {
			alike, ids = append(alike, e), append(ids, e.id)
		}
	})
	if store.SaveEnds(ids, *end) == nil {
		inParts(t, alike, func(e *entry) { e.unsaved = e.unsaved && compareEnds(e.ended, end) != 0 })
	}
}

// inParts calls visit for each item with the table's lock held. It releases the lock in between.
func inParts[T any](t *Table, list []T, visit func(T)) {
	for part := range slices.Chunk(list, partSize) {
		t.mu.Lock()
		for _, item := range part {
			visit(item)
		}
		t.mu.Unlock()
	}
}

// eachOf is inParts for those sessions that the table has.
func (t *Table) eachOf(ids []ID, visit func(*entry)) {
	inParts(t, ids, func(id ID) {
		if e := t.byID[id]; e != nil {
			visit(e)
		}
	})
}
