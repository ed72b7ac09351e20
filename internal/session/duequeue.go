// SPDX-License-Identifier: Apache-2.0

package session

import "github.com/curfew-proxy/curfew/internal/util/indexheap"

// dueQueue orders entries by the next time that the table must check them. Entries with live connections come first, because many
// sessions can end at the same time.
type dueQueue struct{ inUse, unused entryHeap }

type entryHeap = indexheap.Heap[*entry]

// put adds an entry, or moves it.
func (q *dueQueue) put(e *entry, at Instant) {
	if inUse := len(e.conns) > 0; e.index < 0 || inUse != e.inUse {
		q.remove(e)
		e.check, e.inUse = at, inUse
		q.of(e).Push(e)
		return
	}
	e.check = at
	q.of(e).Fix(e)
}

func (q *dueQueue) remove(e *entry) {
	if e.index >= 0 {
		q.of(e).Remove(e)
	}
}

func (q *dueQueue) of(e *entry) *entryHeap {
	if e.inUse {
		return &q.inUse
	}
	return &q.unused
}

// next returns an entry that is due, or nil.
func (q *dueQueue) next(now Instant) *entry {
	for _, h := range []entryHeap{q.inUse, q.unused} {
		if len(h) > 0 && h[0].check <= now {
			return h[0]
		}
	}
	return nil
}

// first returns when the first entry is due, or 0 if there is none.
func (q *dueQueue) first() Instant {
	var first Instant
	for _, h := range []entryHeap{q.inUse, q.unused} {
		if len(h) > 0 {
			first = Earliest(first, h[0].check)
		}
	}
	return first
}

// Before implements indexheap.Element.
func (e *entry) Before(other *entry) bool { return e.check < other.check }

// Index implements indexheap.Element.
func (e *entry) Index() *int32 { return &e.index }
