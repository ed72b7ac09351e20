// SPDX-License-Identifier: Apache-2.0

package signals

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync"
	"time"
)

// maxReplays limits the SETs of one transmitter that are remembered, with some 100 bytes each.
const maxReplays = 1 << 17

// errFull is returned when no more events can be remembered. The event has no effect, and the transmitter has to send
// it again.
var errFull = errors.New("too many events within the maximum event age; try again later")

// errReused means that another SET had the same jti.
var errReused = errors.New("the jti claim was already used by another event")

type digest [sha256.Size / 2]byte

func digestOf(text string) digest {
	sum := sha256.Sum256([]byte(text))
	return digest(sum[:len(digest{})])
}

// replayCache makes sure that each event acts only once. A repeated event gets the first answer again (RFC 8935, section
// 2), because transmitters repeat events whose answer was lost. It is safe for concurrent use. The memory belongs to
// this process: at another node, or after a restart, a repeated event acts again.
type replayCache struct {
	max int
	now func() time.Time

	mu      sync.Mutex    // guards the fields below
	keep    time.Duration // at least as long as a SET is acceptable
	done    map[digest]entry
	order   []digest            // of done, the oldest first
	running map[digest]*attempt // SETs that are being carried out
}

type entry struct {
	content digest
	until   time.Time
}

// attempt is a SET that is being carried out.
type attempt struct {
	content  digest
	finished chan struct{} // closed when err is set
	err      error
}

func newReplayCache(keep time.Duration, now func() time.Time) *replayCache {
	return &replayCache{keep: keep, max: maxReplays, now: now, done: map[digest]entry{}, running: map[digest]*attempt{}}
}

// keepFor makes r remember new SETs at least as long as keep.
func (r *replayCache) keepFor(keep time.Duration) *replayCache {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keep = max(r.keep, keep) // a shorter time would break the order
	return r
}

// once calls act, unless an event with this jti has acted before, and remembers the event if act succeeds. Concurrent
// calls for the same event wait for its result. once reports whether the event was repeated.
func (r *replayCache) once(ctx context.Context, jti string, content digest, act func() error) (again bool, err error) {
	name := digestOf(jti)
	r.mu.Lock()
	r.forgetLocked()
	if old, known := r.done[name]; known {
		r.mu.Unlock()
		return true, same(old.content, content)
	}
	if f := r.running[name]; f != nil {
		r.mu.Unlock()
		return true, f.wait(ctx, content)
	}
	if len(r.done)+len(r.running) >= r.max {
		r.mu.Unlock()
		return false, errFull
	}
	f := &attempt{content: content, finished: make(chan struct{})}
	r.running[name] = f
	r.mu.Unlock()

	f.err = errors.New("the event wasn't applied") // for those who wait, if act panics
	defer func() { r.finish(name, f) }()
	f.err = act()
	return false, f.err
}

func (r *replayCache) finish(name digest, f *attempt) {
	r.mu.Lock()
	delete(r.running, name)
	if f.err == nil {
		r.done[name] = entry{f.content, r.now().Add(r.keep)}
		r.order = append(r.order, name)
	}
	r.mu.Unlock()
	close(f.finished)
}

func (f *attempt) wait(ctx context.Context, content digest) error {
	if err := same(f.content, content); err != nil {
		return err
	}
	select {
	case <-f.finished:
		return f.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func same(a, b digest) error {
	if a != b {
		return errReused
	}
	return nil
}

// forgetLocked deletes events that would be refused for their age.
func (r *replayCache) forgetLocked() {
	now, n := r.now(), 0
	for n < len(r.order) && now.After(r.done[r.order[n]].until) {
		delete(r.done, r.order[n])
		n++
	}
	if r.order = r.order[n:]; len(r.order) == 0 {
		r.order = nil // frees the memory
	}
}
