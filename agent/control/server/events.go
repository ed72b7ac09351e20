// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"sync"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Events keeps the last events of the agent in a ring buffer, for any number of readers. Publish never waits. A reader that is too slow
// learns how many events it has lost. It is safe for concurrent use.
type Events struct {
	mu   sync.Mutex
	ring []api.Event   // the event with sequence number s is in ring[s % len]
	last uint64        // sequence number of the newest event; 0 before the first
	more chan struct{} // closed when the next event arrives; nil if no reader waits
}

// NewEvents returns an Events with room for size events.
func NewEvents(size int) *Events {
	return &Events{ring: make([]api.Event, max(size, 1))}
}

// Publish adds an event, and gives it the next sequence number.
func (e *Events) Publish(ev api.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last++
	ev.Seq = e.last
	e.ring[e.last%uint64(len(e.ring))] = ev
	if e.more != nil {
		close(e.more)
		e.more = nil
	}
}

// All returns the events that are kept, oldest first.
func (e *Events) All() (list []api.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for seq := e.oldestLocked(); seq <= e.last; seq++ {
		list = append(list, e.ring[seq%uint64(len(e.ring))])
	}
	return list
}

// Resume puts the events of an earlier process, with their numbers, before those that have been published here.
func (e *Events) Resume(earlier []api.Event) {
	if len(earlier) == 0 || earlier[0].Seq == 0 {
		return
	}
	own := e.All()
	e.mu.Lock()
	e.last = earlier[0].Seq - 1
	e.mu.Unlock()
	for _, ev := range append(earlier, own...) {
		e.Publish(ev)
	}
}

// oldestLocked returns the sequence number of the oldest event, or last+1 if there is none.
func (e *Events) oldestLocked() uint64 {
	if n := uint64(len(e.ring)); e.last > n {
		return e.last - n + 1
	}
	return 1
}

// Reader reads events in order. It is not safe for concurrent use.
type Reader struct {
	events *Events
	next   uint64 // the sequence number to read next
}

// ReadFrom returns a reader of the events after a sequence number. With 0 it starts at the oldest event, and does not count earlier
// ones as lost.
func (e *Events) ReadFrom(after uint64) *Reader {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := &Reader{events: e, next: after + 1}
	if after == 0 || r.next > e.last+1 { // after a restart of the agent, the number can be too high
		r.next = e.oldestLocked()
	}
	return r
}

// readBatch limits the events that are copied while the lock is held.
const readBatch = 256

// Available returns the next events, oldest first, and the number of events that were lost before them. It does not wait.
func (r *Reader) Available() (evs []api.Event, lost uint64) {
	e := r.events
	e.mu.Lock()
	defer e.mu.Unlock()
	return r.takeLocked()
}

func (r *Reader) takeLocked() (evs []api.Event, lost uint64) {
	e := r.events
	if oldest := e.oldestLocked(); r.next < oldest {
		lost = oldest - r.next
		r.next = oldest
	}
	n := min(e.last+1-r.next, readBatch)
	for range n {
		evs = append(evs, e.ring[r.next%uint64(len(e.ring))])
		r.next++
	}
	return evs, lost
}

// Next is Available, but waits for an event. It returns the error of ctx when ctx is done.
func (r *Reader) Next(ctx context.Context) (evs []api.Event, lost uint64, err error) {
	e := r.events
	for {
		e.mu.Lock()
		evs, lost = r.takeLocked()
		if len(evs) > 0 || lost > 0 {
			e.mu.Unlock()
			return evs, lost, nil
		}
		if e.more == nil {
			e.more = make(chan struct{})
		}
		more := e.more
		e.mu.Unlock()
		select {
		case <-more:
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		}
	}
}
