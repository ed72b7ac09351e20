// SPDX-License-Identifier: Apache-2.0

package statements

import (
	"context"
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// slowPoll is the pause between two looks at first cancels.
const slowPoll = 20 * time.Millisecond

// CancelFailed notes that the first cancel of a listed entry has failed, while its relay goes on listening.
func (l *List) CancelFailed(key string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if it := l.listedLocked(key); it != nil && it.inFirstCancel() {
		it.CancelUntil = time.Time{}
		it.Why = Explain(err)
		l.saveLocked(it)
	}
}

func (e *Entry) inFirstCancel() bool { return time.Now().Before(e.CancelUntil) }

// Cancelling reports whether an attempt to stop one of these statements is under way, or has just ended it. Either way,
// another call of Stop would tell more.
func (l *List) Cancelling(running []api.RunningStatement) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	resting := map[uint64]bool{}
	for _, it := range l.items {
		resting[it.Connection] = !it.NotVisible && !it.isBeingStopped()
	}
	return slices.ContainsFunc(running, func(s api.RunningStatement) bool { return !resting[s.Connection] })
}

func (it *item) isBeingStopped() bool { return it.attempt != nil || it.inFirstCancel() }

// awaitFirstCancels waits until none of the entries is in its first cancel, or ctx is done.
func (l *List) awaitFirstCancels(ctx context.Context, entries []Entry) {
	for l.anyInFirstCancel(entries) {
		if !wait.For(ctx, slowPoll) {
			return
		}
	}
}

func (l *List) anyInFirstCancel(entries []Entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.ContainsFunc(entries, func(e Entry) bool {
		it := l.items[e.Key]
		return it != nil && it.inFirstCancel()
	})
}
