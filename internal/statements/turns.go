// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"
)

// Canceling a statement frees its locks and its place in a lock's queue, and whatever waits behind it then commits. A
// node can't see who waits for whom, but a waiter usually began after its holder. So cancels go out youngest
// transaction first, across all services:
//
//	Join -> Enter: wait for the other cancels of the same end, then for a slot -> Await the younger ones -> Pass -> Leave

const (
	// maxDelay is the most that ordering may delay a cancel.
	maxDelay = 300 * time.Millisecond
	// tailDelay is the part of it that is left for the last cancels of a long queue, which are the likeliest holders.
	tailDelay = 100 * time.Millisecond
)

// Turns orders the first cancels of a process. The zero value is ready, and safe for concurrent use.
type Turns struct {
	mu       sync.Mutex
	pending  []*Turn // not passed yet, youngest first
	queued   map[string]bool
	expected int
	progress time.Time // the last Join or Pass

	gathered, advanced signal
}

// Slots limits the concurrent cancels of one service. All its turns must belong to one Turns.
type Slots struct {
	free     int
	queue    []*Turn // youngest first
	progress time.Time
}

// NewSlots returns room for n cancels.
func NewSlots(n int) *Slots { return &Slots{free: n} }

// Turn is the position of one cancel.
type Turn struct {
	turns *Turns
	slots *Slots
	key   string
	since time.Time

	admitted chan struct{} // closed when it has a slot
	passed   chan struct{}
	await    sync.Once
	entered  time.Time
}

// signal wakes all who wait for the next event. Turns.mu guards it.
type signal chan struct{}

func (s *signal) next() <-chan struct{} {
	if *s == nil {
		*s = make(signal)
	}
	return *s
}

func (s *signal) raise() {
	if *s != nil {
		close(*s)
		*s = nil
	}
}

// Expect announces cancels that have yet to join, until the first call of done.
func (o *Turns) Expect() (done func()) {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.expected++
	return sync.OnceFunc(func() {
		o.mu.Lock()
		defer o.mu.Unlock()

		o.expected--
		if o.expected == 0 {
			o.gathered.raise()
		}
	})
}

// Join adds the cancel for the connection with this KeyOf, whose transaction began at since. The caller must call Enter
// and Leave.
func (o *Turns) Join(slots *Slots, key string, since time.Time) *Turn {
	t := &Turn{turns: o, slots: slots, key: key, since: since,
		admitted: make(chan struct{}), passed: make(chan struct{})}

	o.mu.Lock()
	defer o.mu.Unlock()

	if o.queued == nil {
		o.queued = map[string]bool{}
	}
	o.queued[key] = true
	o.pending = slices.Insert(o.pending, t.youngerIn(o.pending), t)
	slots.queue = slices.Insert(slots.queue, t.youngerIn(slots.queue), t)
	o.progress = time.Now()
	return t
}

func (t *Turn) youngerIn(list []*Turn) int {
	return sort.Search(len(list), func(i int) bool { return !list[i].since.After(t.since) })
}

func (t *Turn) removeFrom(list []*Turn) []*Turn {
	from := t.youngerIn(list)
	if i := slices.Index(list[from:], t); i >= 0 {
		return slices.Delete(list, from+i, from+i+1)
	}
	return list
}

// isQueued reports whether the first cancel of a connection still waits for a slot.
func (o *Turns) isQueued(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.queued[key]
}

// Enter waits for a slot. It returns false if ctx is done, or no cancel of the service has succeeded for a timeout.
func (t *Turn) Enter(ctx context.Context, timeout time.Duration) bool {
	o := t.turns
	t.entered = time.Now()

	o.mu.Lock()
	o.waitLocked(ctx, maxDelay-tailDelay, &o.gathered, func() bool { return o.expected == 0 })
	o.admitLocked(t.slots)
	o.mu.Unlock()

	for left := timeout; left > 0; {
		select {
		case <-t.admitted:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(left):
		}

		o.mu.Lock()
		left = time.Until(t.slots.progress.Add(timeout))
		o.mu.Unlock()
	}
	return false
}

func (o *Turns) admitLocked(s *Slots) {
	for s.free > 0 && len(s.queue) > 0 {
		s.free--
		close(s.queue[0].admitted)
		delete(o.queued, s.queue[0].key)
		s.queue = slices.Delete(s.queue, 0, 1)
	}
}

// waitLocked waits until isOver, for a limit at most. It unlocks the mutex meanwhile.
func (o *Turns) waitLocked(ctx context.Context, limit time.Duration, change *signal, isOver func() bool) {
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()

	for !isOver() && ctx.Err() == nil {
		changed := change.next()
		o.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		o.mu.Lock()
	}
}

// Await waits until all younger cancels have passed. If they are slow, it waits for its share of the allowed delay, so
// that the cancels at least leave in order. Only the first call waits.
func (t *Turn) Await(ctx context.Context) {
	t.await.Do(func() {
		o := t.turns
		o.mu.Lock()
		defer o.mu.Unlock()

		younger := t.youngerIn(o.pending)
		share := t.allowedDelayLocked() * time.Duration(younger) / time.Duration(max(len(o.pending)-1, younger, 1))
		o.waitLocked(ctx, share, &o.advanced, func() bool { return t.youngerIn(o.pending) == 0 })
	})
}

func (t *Turn) allowedDelayLocked() time.Duration {
	left := time.Until(t.entered.Add(maxDelay))
	if len(t.slots.queue) > 0 { // the wait also delays those behind it
		return left - tailDelay
	}
	return max(left, tailDelay)
}

// Pass notes that the server has accepted the cancel, or that none will come. Only the first call counts.
func (t *Turn) Pass() {
	o := t.turns
	o.mu.Lock()
	defer o.mu.Unlock()

	if !isClosed(t.passed) {
		close(t.passed)
		o.pending = t.removeFrom(o.pending)
		o.progress = time.Now()
		o.advanced.raise()
	}
}

// Passed returns a channel that Pass closes.
func (t *Turn) Passed() <-chan struct{} { return t.passed }

// IsBehind reports whether the cancel has yet to pass, and younger ones are under way and make progress. Its
// connection must then stay as it is, because they may wait for its locks.
func (t *Turn) IsBehind() bool {
	o := t.turns
	o.mu.Lock()
	defer o.mu.Unlock()
	return !isClosed(t.passed) && t.youngerIn(o.pending) > 0 && time.Since(o.progress) < MaxStall
}

// Leave passes, and gives up the slot.
func (t *Turn) Leave(succeeded bool) {
	t.Pass()

	o := t.turns
	o.mu.Lock()
	defer o.mu.Unlock()

	if succeeded {
		t.slots.progress = time.Now()
	}
	if !isClosed(t.admitted) {
		delete(o.queued, t.key)
		t.slots.queue = t.removeFrom(t.slots.queue)
		return
	}
	t.slots.free++
	o.admitLocked(t.slots)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
