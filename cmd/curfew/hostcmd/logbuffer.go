// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// This file keeps a process independent of the reader of its log. Lines wait in a buffer of limited size. If
// the reader stalls or goes away, lines are dropped and counted. It knows nothing of what is logged.

const (
	// maxWaiting limits the bytes that wait for the reader. It holds the lines of a kill of 10,000 connections.
	maxWaiting = 8 << 20
	// flushTimeout limits how long the last lines can delay the end of the process.
	flushTimeout = 2 * time.Second
	// flushInterval is the least time between two flushes. So a busy process does not wake a thread for each line.
	flushInterval = 10 * time.Millisecond
	// maxWrite is what a pipe takes in one piece (PIPE_BUF). That matters, because two processes share the pipe.
	maxWrite = 4096
)

var errStalled = errors.New("its reader is too slow")

// withLogBuffer calls f with a logger that never blocks. It writes to out, in the format of the handler that format returns.
// After f, Run waits a moment for the last lines. If out blocks for longer, Run leaves one goroutine behind.
//
// The logger's handler has the method Health() error, which returns an error while lines are dropped, and
// Flush(), for a process that is about to execute another program.
func withLogBuffer(out io.Writer, format func(io.Writer) slog.Handler, f func(*slog.Logger) error) error {
	b := &buffer{out: out, report: format(out), wake: make(chan struct{}, 1)}
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		b.run(stop)
	}()
	defer func() {
		close(stop)
		select {
		case <-stopped:
		case <-time.After(flushTimeout):
		}
	}()
	return f(slog.New(handler{format(b), b}))
}

// buffer is an io.Writer that takes one line with each call.
type buffer struct {
	out    io.Writer
	report slog.Handler  // writes to out without the buffer
	wake   chan struct{} // has room for one: lines wait

	mu      sync.Mutex
	lines   [][]byte
	size    int    // of the lines that are not written yet
	dropped uint64 // lines that the log does not report yet
	cause   error  // why the last one was dropped
}

func (b *buffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	if b.size+len(line) > maxWaiting {
		b.dropped, b.cause = b.dropped+1, errStalled
	} else {
		b.lines, b.size = append(b.lines, bytes.Clone(line)), b.size+len(line)
	}
	b.mu.Unlock()
	wait.Wake(b.wake)
	return len(line), nil
}

func (b *buffer) run(stop <-chan struct{}) {
	defer b.flush()
	for next := time.Now(); ; next = time.Now().Add(flushInterval) {
		select {
		case <-b.wake:
		case <-stop:
			return
		}
		time.Sleep(time.Until(next))
		b.flush()
	}
}

// flush writes the lines that wait. It never divides a line between two writes.
func (b *buffer) flush() {
	b.mu.Lock()
	lines := b.lines
	b.lines = nil
	b.mu.Unlock()
	for len(lines) > 0 {
		n, logText := 1, lines[0]
		for ; n < len(lines) && len(logText)+len(lines[n]) <= maxWrite; n++ {
			logText = append(logText, lines[n]...)
		}
		written, err := b.out.Write(logText)
		clear(lines[:n])
		lines = lines[n:]
		b.mu.Lock()
		if b.size -= len(logText); err != nil {
			b.dropped, b.cause = b.dropped+uint64(bytes.Count(logText[written:], []byte("\n"))), err
		}
		b.mu.Unlock()
	}
	b.reportDropped()
}

// reportDropped writes the number of dropped lines to the log, at every log level.
func (b *buffer) reportDropped() {
	b.mu.Lock()
	dropped, cause := b.dropped, b.cause
	b.mu.Unlock()
	if dropped == 0 {
		return
	}
	line := slog.NewRecord(time.Now(), slog.LevelError, "log lines dropped", 0)
	line.Add("count", dropped, "error", cause)
	if b.report.Handle(context.Background(), line) == nil {
		b.mu.Lock()
		b.dropped -= dropped
		b.mu.Unlock()
	}
}

// handler gives the users of a logger the state of its buffer.
type handler struct {
	slog.Handler
	buffer *buffer
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.buffer}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.buffer}
}

// Health returns an error from the first dropped line until the log itself has reported the loss.
func (h handler) Health() error {
	h.buffer.mu.Lock()
	defer h.buffer.mu.Unlock()
	if h.buffer.dropped == 0 {
		return nil
	}
	return fmt.Errorf("%d log lines were dropped: %w", h.buffer.dropped, h.buffer.cause)
}

// Flush waits a moment until no line waits any more.
func (h handler) Flush() {
	for until := time.Now().Add(10 * flushInterval); time.Now().Before(until); time.Sleep(flushInterval / 10) {
		h.buffer.mu.Lock()
		size := h.buffer.size
		h.buffer.mu.Unlock()
		if size == 0 {
			return
		}
	}
}
