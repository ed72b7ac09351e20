// SPDX-License-Identifier: Apache-2.0

// Package stall provides transfer timeouts that fire when progress stops rather than after a fixed time. That way, one
// timeout suits both a short response on a local network and a long one on a slow link.
package stall

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"
)

const (
	// slowestRate is the number of bytes that earn a second. So a hostile peer gains nothing by sending single bytes.
	// A connection with a round trip of 300 ms and 1 % loss carries about five times as much.
	slowestRate = 8 << 10
	// piece is how much is written at once. Only a finished write shows progress.
	piece = 16 << 10
)

type watchKey struct{}

// watch is a deadline that moves.
type watch struct {
	outer *watch // of a parent context, or nil
	apply func(deadline time.Time)

	mu       sync.Mutex
	timeout  time.Duration
	deadline time.Time // zero: none
}

// WithTimeout is like context.WithTimeout, but the bytes that pass through Watch move the deadline, to the timeout from
// now at most. When it passes, context.Cause is context.DeadlineExceeded. A deadline of the parent stays as it is.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })

	w := &watch{outer: watchOf(parent), timeout: timeout, deadline: time.Now().Add(timeout)}
	w.apply = func(deadline time.Time) { timer.Reset(time.Until(deadline)) }

	return context.WithValue(ctx, watchKey{}, w), func() {
		timer.Stop()
		cancel(nil)
	}
}

// Step lets all timeouts of ctx begin anew, after progress that has no size, such as a new connection.
func Step(ctx context.Context) { watchOf(ctx).earn(time.Hour) }

func watchOf(ctx context.Context) *watch {
	w, _ := ctx.Value(watchKey{}).(*watch)
	return w
}

func (w *watch) moved(bytes int) { w.earn(time.Duration(bytes) * time.Second / slowestRate) }

func (w *watch) earn(earned time.Duration) {
	if w == nil {
		return
	}
	w.outer.earn(earned)

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.deadline.IsZero() {
		return
	}

	left := min(time.Until(w.deadline)+earned, w.timeout)
	w.deadline = time.Now().Add(left)
	w.apply(w.deadline)
}

// Watch returns a stream that reports its progress to all timeouts of ctx. The caller must interrupt the stream when
// ctx is done.
func Watch(ctx context.Context, stream io.ReadWriter) io.ReadWriter {
	return watched{stream, watchOf(ctx)}
}

type watched struct {
	stream io.ReadWriter
	watch  *watch
}

func (s watched) Read(p []byte) (int, error) {
	n, err := s.stream.Read(p)
	s.watch.moved(n)
	return n, err
}

func (s watched) Write(p []byte) (written int, _ error) {
	for part := range slices.Chunk(p, piece) {
		n, err := s.stream.Write(part)
		written += n
		if err != nil {
			return written, err
		}
		s.watch.moved(n)
	}
	return written, nil
}
