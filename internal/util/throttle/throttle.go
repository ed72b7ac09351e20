// SPDX-License-Identifier: Apache-2.0

// Package throttle keeps a failure that repeats with each retry from flooding the log. It isn't meant for lines that
// record an event, such as a sign-in or a kill, because those must never be dropped.
package throttle

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// burst is how many lines of one message get through at first. It's more than one because different nodes or
	// sessions can fail together.
	burst = 5
	// interval is the time between later lines.
	interval = time.Minute
)

// Log writes each message a few times, and then once a minute with the number of lines that it suppressed. It tells
// lines apart only by their message, which must be a constant. The zero value is ready, and is safe for concurrent use.
type Log struct {
	mu       sync.Mutex
	messages map[string]*history
}

type history struct {
	limiter    *rate.Limiter
	suppressed int // since the last line that was written
}

// Warn is [slog.Logger.Warn], unless the message was written too often.
func (l *Log) Warn(to *slog.Logger, message string, args ...any) {
	l.write(to, slog.LevelWarn, message, args)
}

// Error is [slog.Logger.Error], unless the message was written too often.
func (l *Log) Error(to *slog.Logger, message string, args ...any) {
	l.write(to, slog.LevelError, message, args)
}

func (l *Log) write(to *slog.Logger, level slog.Level, message string, args []any) {
	suppressed, allowed := l.take(message)
	if !allowed {
		return
	}

	if suppressed > 0 {
		to = to.With("suppressed", suppressed)
	}
	to.Log(context.Background(), level, message, args...)
}

// take reports whether a message may be written now, and if so, how often it was suppressed since its last line.
func (l *Log) take(message string) (suppressed int, allowed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.messages == nil {
		l.messages = map[string]*history{}
	}
	h := l.messages[message]
	if h == nil {
		h = &history{limiter: rate.NewLimiter(rate.Every(interval), burst)}
		l.messages[message] = h
	}

	if !h.limiter.Allow() {
		h.suppressed++
		return 0, false
	}
	suppressed = h.suppressed
	h.suppressed = 0
	return suppressed, true
}
