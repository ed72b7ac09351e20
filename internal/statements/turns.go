// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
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
	tailDelay = 180 * time.Millisecond
)

// Turns orders the first cancels of a process. The zero value is ready, and safe for concurrent use.
type Turns struct {
	mu       sync.Mutex
	latest   *wave
	expected int
	progress time.Time // the last Pass, or the start of a wave

	gathered, advanced signal
}

// wave has the cancels that begin or are announced within maxDelay. Those of a later wave never go ahead of them.
type wave struct {
	began   time.Time
	pending []*Turn // not passed yet, youngest first
}

// Slots limits the concurrent cancels at one server. All its turns must belong to one Turns.
type Slots struct {
	free     int
	joined   int     // turns that have yet to leave
	queue    []*Turn // by wave, then youngest first
	progress time.Time
}

// NewSlots returns room for n cancels.
func NewSlots(n int) *Slots { return &Slots{free: n} }

// Turn is the position of one cancel.
type Turn struct {
	turns *Turns
	slots *Slots
	wave  *wave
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

	o.closeOldWaveLocked()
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

// Join adds the cancel for a transaction that began at since. The caller must call Enter and Leave.
func (o *Turns) Join(slots *Slots, since time.Time) *Turn {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.closeOldWaveLocked()
	if o.latest == nil {
		o.latest = &wave{began: time.Now()}
		o.progress = o.latest.began
	}

	t := &Turn{turns: o, wave: o.latest, slots: slots, since: since,
		admitted: make(chan struct{}), passed: make(chan struct{})}
	t.wave.pending = slices.Insert(t.wave.pending, t.younger(), t)
	slots.queue = slices.Insert(slots.queue, t.aheadIn(slots.queue), t)
	slots.joined++
	return t
}

// Count returns the number of cancels at a server that have joined and have yet to leave.
func (o *Turns) Count(slots *Slots) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slots.joined
}

// closeOldWaveLocked doesn't split the cancels of one end, unless announcements never stop.
func (o *Turns) closeOldWaveLocked() {
	limit := maxDelay
	if o.expected > 0 {
		limit = MaxStall
	}
	if o.latest != nil && time.Since(o.latest.began) > limit {
		o.latest = nil
	}
}

// aheadIn counts the turns in a sorted list that come before t.
func (t *Turn) aheadIn(list []*Turn) int {
	count, _ := slices.BinarySearchFunc(list, t, func(other, t *Turn) int {
		return cmp.Or(other.wave.began.Compare(t.wave.began), t.since.Compare(other.since))
	})
	return count
}

func (t *Turn) younger() int { return t.aheadIn(t.wave.pending) }

func (t *Turn) removeFrom(list []*Turn) []*Turn {
	from := t.aheadIn(list)
	at := from + slices.Index(list[from:], t)
	return slices.Delete(list, at, at+1)
}

// Enter waits for a slot. It returns false if ctx is done, or no cancel of its Slots has succeeded for a timeout.
func (t *Turn) Enter(ctx context.Context, timeout time.Duration) bool {
	o := t.turns
	t.entered = time.Now()

	o.mu.Lock()
	o.waitLocked(ctx, maxDelay-tailDelay, &o.gathered, func() bool { return o.expected == 0 })
	t.slots.admitLocked()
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

func (s *Slots) admitLocked() {
	for s.free > 0 && len(s.queue) > 0 {
		s.free--
		close(s.queue[0].admitted)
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

		others := max(len(t.wave.pending)-1, 1)
		share := t.allowedDelayLocked() * time.Duration(t.younger()) / time.Duration(others)
		o.waitLocked(ctx, share, &o.advanced, func() bool { return t.younger() == 0 })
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

	if !wait.IsClosed(t.passed) {
		close(t.passed)
		t.wave.pending = t.removeFrom(t.wave.pending)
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
	return !wait.IsClosed(t.passed) && t.younger() > 0 && time.Since(o.progress) < MaxStall
}

// Leave passes, and gives up the slot.
func (t *Turn) Leave(succeeded bool) {
	t.Pass()

	o := t.turns
	o.mu.Lock()
	defer o.mu.Unlock()

	t.slots.joined--
	if succeeded {
		t.slots.progress = time.Now()
	}
	if !wait.IsClosed(t.admitted) {
		t.slots.queue = t.removeFrom(t.slots.queue)
		return
	}
	t.slots.free++
	t.slots.admitLocked()
}
