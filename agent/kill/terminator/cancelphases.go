// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/statements"
)

// cause tells ends apart, so that a kill does not wait for the cancels of another one.
type cause int64

const (
	// noOrder is for all timeouts, cuts and revalidations. Nothing says which of them belong together.
	noOrder cause = iota + 1
	// anyCause is for a series of ends that is not complete. It counts for all causes.
	anyCause
)

// cancelPhases counts for each cause the reasons to keep locks: jobs that have not begun their cancels, and cancels that
// are not done. The zero value is ready, and safe for concurrent use.
type cancelPhases struct {
	mu      sync.Mutex
	reasons map[cause]int
	waiting map[cause]*waiters
}

// waiters wait for the reasons of one cause.
type waiters struct {
	calls []func()
	stall *time.Timer
}

// extend adds a reason, which lasts until the first call of done.
func (p *cancelPhases) extend(c cause) (done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.reasons == nil {
		p.reasons = map[cause]int{}
	}
	p.reasons[c]++
	return sync.OnceFunc(func() { p.dropReason(c) })
}

func (p *cancelPhases) dropReason(c cause) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if c != anyCause { // the table also begins series that end nothing
		for _, w := range p.waiting { // the cancels of all causes share their queues
			w.stall.Reset(statements.MaxStall)
		}
	}

	p.reasons[c]--
	if p.reasons[c] > 0 {
		return
	}
	delete(p.reasons, c)

	for waitsFor := range p.waiting {
		if p.isOverLocked(waitsFor) {
			p.releaseLocked(waitsFor)
		}
	}
}

func (p *cancelPhases) releaseLocked(c cause) {
	w := p.waiting[c]
	delete(p.waiting, c)
	w.stall.Stop()

	go func() { // the caller can be the table, which must not wait
		for _, f := range w.calls {
			f()
		}
	}()
}

func (p *cancelPhases) isOver(c cause) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isOverLocked(c)
}

func (p *cancelPhases) isOverLocked(c cause) bool { return p.reasons[c]+p.reasons[anyCause] == 0 }

// after calls f on another goroutine, as soon as a cause has no reason left, or no reason at all has ended for
// statements.MaxStall.
func (p *cancelPhases) after(c cause, f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.waiting[c] == nil {
		p.beginWaitLocked(c)
	}
	p.waiting[c].calls = append(p.waiting[c].calls, f)
	if p.isOverLocked(c) {
		p.releaseLocked(c)
	}
}

func (p *cancelPhases) beginWaitLocked(c cause) {
	w := &waiters{}
	w.stall = time.AfterFunc(statements.MaxStall, func() {
		p.mu.Lock()
		defer p.mu.Unlock()

		if p.waiting[c] == w {
			p.releaseLocked(c)
		}
	})

	if p.waiting == nil {
		p.waiting = map[cause]*waiters{}
	}
	p.waiting[c] = w
}
