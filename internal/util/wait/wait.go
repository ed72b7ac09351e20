// SPDX-License-Identifier: Apache-2.0

// Package wait has what loops need to pause and to wake each other.
package wait

import (
	"context"
	"time"
)

// For waits for a time, or until ctx is done.
func For(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// Wake signals on a channel that has room for one. It never blocks.
func Wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
