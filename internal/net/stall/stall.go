// SPDX-License-Identifier: Apache-2.0

// Package stall provides transfer timeouts that fire when progress stops rather than after a fixed time. That way, one
// timeout suits both a short response on a local network and a long one on a slow link.
//
// Use it for any transfer whose size can grow. Its timeouts are extended as long as 8 KiB arrive per second.
//
// # The reference link
//
// Check every new timeout against a link with a 300 ms round trip, 1% packet loss, an MTU of 1280, and 1 Mbit/s. On
// that link, a lost packet costs up to a second, and two nodes can exchange about 50 kB/s. The existing timeouts
// perform as follows.
//
// Between nodes:
//
//   - Catching up, provisioned users, audit searches, and the node list: 1 to 10 s without progress. Any size fits, and
//     sessions are sent in 256 KiB parts.
//   - Another node's connection list: 3 s without progress and 8 s in total. About 400 kB fit; a node with more is
//     shown as unreachable in that list.
//   - A link's handshake and hello: 2 s each. Joining: 15 s. These fit, and are retried.
//   - Probing a node: 500 ms, and then indirectly through other nodes. This fits.
//   - Short queries, such as looking up a new session's key: 1 to 4 s, enough for a round trip and one lost packet.
//
// During a kill:
//
//   - Waiting for nodes and cancellations: 5 s, or --wait. A cancellation takes 1.5 to 4 s, so many on one server need
//     --wait.
//   - Sending a disconnect message, or holding an upstream socket: 1 s. After a lost packet, a client may miss the
//     reason, and a passthrough connection may be reported as still running.
//   - Keeping a lock for the kill's next cancellation: 4 s each and 30 s in total. A login fits unless it loses
//     packets, and MySQL needs two round trips per cancellation.
//
// To upstreams:
//
//   - Dialing, logging in, or canceling: dial_timeout, 10 s by default. This fits.
//   - Waiting for MySQL's greeting on a service's own port: 4 s, and then 1 s once the previous greeting is available
//     as a fallback. This fits.
//   - Draining an abandoned MySQL dump: 4 GiB. This can saturate the link for hours unless the service has a login for
//     cancellation.
//   - Test logins by doctor: 6 s after the last reply and 45 s in total. Two accounts take about 12 s.
//   - A connector's hello: 10 s. Its response while a standby is waiting: 2 s. These fit.
//
// To clients and other systems:
//
//   - A command waiting for the agent: 2 to 90 s without progress, and the agent writes for up to 60 s. A few megabytes
//     fit.
//   - An identity provider: 10 s per request, enough for about 400 kB of keys or metadata.
//   - A policy engine: opa.timeout, 500 ms by default. This is too short, so raise it or run an engine at each site.
//   - An audit receiver: 10 s per batch. Batches shrink after a timeout.
//   - An unauthenticated client on the main port: 10 s for the handshake, 5 s for the header, and 5 s for the body,
//     enough for about 200 kB. An authenticated SCIM client gets 20 s.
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
