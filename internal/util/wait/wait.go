// SPDX-License-Identifier: Apache-2.0

// Package wait provides helpers that let loops pause and wake each other.
package wait

import (
	"context"
	"time"
)

// For waits for a time, or until ctx is done. It reports whether the time has ended the wait. If ctx is done and d is
// not positive, the result can be either.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Wake signals on a channel that has room for one. It never blocks.
func Wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether a channel is closed. Nothing may be sent on it.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
