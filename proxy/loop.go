// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// loop serves many flows with one epoll instance and one goroutine.
type loop struct {
	poller  *poller
	stopped atomic.Bool

	wake int // an eventfd: there are calls

	mu     sync.Mutex
	slots  []slot
	free   []int32
	calls  map[*flow]func() // to be called by the goroutine of the loop
	chores []func()         // the same, but they can wait
}

// slot is the place of a flow in a loop. Events have its index and generation. So an event of a socket that was closed in the same batch
// finds no flow.
type slot struct {
	flow       *flow
	generation int32
}

// newLoop returns one of n loops. The caller must close it.
func newLoop(n int) (*loop, error) {
	poller, err := newPoller(n)
	if err != nil {
		return nil, err
	}
	l := &loop{poller: poller, calls: map[*flow]func(){}}
	if err := l.openWake(); err != nil {
		l.close()
		return nil, fmt.Errorf("epoll: %w", err)
	}
	return l, nil
}

// wakeSlot is in the events of wake.
const wakeSlot = -1

func (l *loop) openWake() (err error) {
	if l.wake, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return err
	}
	return unix.EpollCtl(l.poller.fd, unix.EPOLL_CTL_ADD, l.wake, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: wakeSlot})
}

// call makes the goroutine of the loop call fn soon. It returns false if f has ended, or has a call already.
func (l *loop) call(f *flow, fn func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if int(f.slot) >= len(l.slots) || l.slots[f.slot].flow != f {
		return false
	}
	if l.calls[f] != nil {
		return false
	}
	if l.calls[f] = fn; len(l.calls) == 1 {
		l.wakeLocked()
	}
	return true
}

// addChore makes the goroutine of the loop call fn, unless f has ended or not begun. It does not take the place of
// f's call, which a goodbye needs.
func (l *loop) addChore(f *flow, fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if int(f.slot) >= len(l.slots) || l.slots[f.slot].flow != f {
		return
	}

	l.chores = append(l.chores, fn)
	if len(l.chores) == 1 {
		l.wakeLocked()
	}
}

// goAfterCalls runs fn on a goroutine of its own. If many calls wait, they come first.
func (l *loop) goAfterCalls(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.calls) < maxCalls {
		go fn()
		return
	}
	l.chores = append(l.chores, func() { go fn() }) // the calls have woken the loop
}

// takeChoresLocked removes and returns at most n chores.
func (l *loop) takeChoresLocked(n int) []func() {
	due := l.chores
	if len(due) <= n {
		l.chores = nil
		return due
	}

	l.chores = due[n:]
	l.wakeLocked()
	return due[:n]
}

func (l *loop) wakeLocked() {
	_, _ = unix.Write(l.wake, binary.NativeEndian.AppendUint64(nil, 1)) // fails only after 2^64 calls
}

// maxCalls is how many calls a loop makes before it serves the other flows again.
const maxCalls = 32

// runCalls makes some of the calls that are due, and then chores. Only the goroutine of the loop may call it.
func (l *loop) runCalls() {
	var due []func()
	l.mu.Lock()
	for f, fn := range l.calls {
		if len(due) == maxCalls {
			l.wakeLocked()
			break
		}
		due = append(due, fn)
		delete(l.calls, f)
	}
	due = append(due, l.takeChoresLocked(maxCalls-len(due))...)
	l.mu.Unlock()
	for _, fn := range due {
		fn()
	}
}

// runCall makes the call for f, if there is one.
func (l *loop) runCall(f *flow) {
	l.mu.Lock()
	fn := l.calls[f]
	delete(l.calls, f)
	l.mu.Unlock()
	if fn != nil {
		fn()
	}
}

// run serves the flows until stop.
func (l *loop) run() {
	for !l.stopped.Load() {
		for _, e := range l.poller.wait() {
			if e.Fd == wakeSlot {
				_, _ = unix.Read(l.wake, make([]byte, 8)) // resets it
				l.runCalls()
			} else if f := l.flow(e.Fd, e.Pad>>1); f != nil {
				f.handle(int(e.Pad&1), e.Events)
			}
		}
	}
}

// stop ends run. All flows must have ended.
func (l *loop) stop() {
	l.stopped.Store(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wakeLocked()
}

// close frees the descriptors. Run must have returned, or never have begun.
func (l *loop) close() {
	l.mu.Lock() // stop may still be writing
	defer l.mu.Unlock()
	l.poller.close()
	unix.Close(l.wake)
}

// reserve gives f a slot. Events find f only after publish.
func (l *loop) reserve(f *flow) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.free); n > 0 {
		f.slot = l.free[n-1]
		l.free = l.free[:n-1]
	} else {
		f.slot = int32(len(l.slots))
		l.slots = append(l.slots, slot{})
	}
	f.generation = l.slots[f.slot].generation
}

// publish makes events find f.
func (l *loop) publish(f *flow) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slots[f.slot].flow = f
}

// remove frees f's slot.
func (l *loop) remove(f *flow) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.slots[f.slot]
	s.flow = nil
	s.generation = (s.generation + 1) & (1<<30 - 1)
	l.free = append(l.free, f.slot)
}

func (l *loop) flow(index, generation int32) *flow {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.slots[index]; s.generation == generation {
		return s.flow
	}
	return nil
}

// control changes the events that epoll reports for one end of f.
func (l *loop) control(op int, f *flow, end int) error {
	e := &f.ends[end]
	event := unix.EpollEvent{Events: e.mask, Fd: f.slot, Pad: f.generation<<1 | int32(end)}
	if err := unix.EpollCtl(l.poller.fd, op, e.fd, &event); err != nil {
		return fmt.Errorf("epoll: %w", err)
	}
	return nil
}
