// SPDX-License-Identifier: Apache-2.0

//go:build linux

package deadlines

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// worker is the part of a stream that both kinds of sites share.
type worker struct {
	stop context.CancelFunc

	mu            sync.Mutex
	busy          bool
	send          func()
	worked        moment
	passed, ended time.Time
}

// begin makes the worker call send at each interval while it is busy.
func (w *worker) begin(ctx context.Context, interval time.Duration, send func()) {
	ctx, w.stop = context.WithCancel(ctx)
	w.send = send

	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(interval):
				w.request()
			}
		}
	}()
}

func (w *worker) request() {
	w.mu.Lock()
	defer w.mu.Unlock()

	if began := time.Now(); w.busy && w.ended.IsZero() {
		w.send()
		w.worked = moment{first: began, last: time.Now()}
	}
}

func (w *worker) work(busy bool) {
	w.mu.Lock()
	w.busy = busy
	w.mu.Unlock()
	w.request()
}

func (w *worker) lastWork() moment {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.worked
}

func (w *worker) state() (passed, ended time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.passed, w.ended
}

func (w *worker) notePassed(at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended.IsZero() {
		w.passed = at
	}
}

func (w *worker) noteEnd() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = cmp.Or(w.ended, time.Now())
	if w.stop != nil {
		w.stop()
	}
}
