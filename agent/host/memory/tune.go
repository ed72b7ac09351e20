// SPDX-License-Identifier: Apache-2.0

package memory

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// leastGarbage keeps the 60 KiB of garbage of each handshake from causing a collection every few dozen handshakes.
	leastGarbage = 10 << 20
	// leastPercent is the garbage of a large heap, in percent of the live memory.
	leastPercent = 50
	// leastHeap is the live memory that Go assumes for a smaller heap.
	leastHeap = 4 << 20

	burstPercent = 200
	burstTime    = 2 * time.Second
)

// Tune lets garbage grow to half of the live memory, but to no less than 10 MiB. Idle connections then cost little. It
// holds for the rest of the process. GOGC in the environment takes precedence. The result is always nil.
func Tune() (ballast []byte) {
	if os.Getenv("GOGC") == "" {
		tuning.Store(true)
		afterCollection(struct{}{})
	}
	return nil
}

var (
	tuning  atomic.Bool
	inBurst atomic.Bool

	tuneMu  sync.Mutex
	percent int // of the collector
)

// Burst lets garbage grow to twice the live memory for a moment, so that a large kill seldom meets a collection.
// It does not block, and does nothing without Tune.
func Burst() {
	if !tuning.Load() || inBurst.Swap(true) {
		return
	}

	go retune()
	time.AfterFunc(burstTime, func() {
		inBurst.Store(false)
		retune()
	})
}

func afterCollection(none struct{}) {
	retune()
	runtime.AddCleanup(new(*byte), afterCollection, none) // the next collection frees it
}

// retune sets the collector's percentage for the live memory. A change stops all goroutines for a moment, so small ones
// are left out.
func retune() {
	tuneMu.Lock()
	defer tuneMu.Unlock()

	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	want := percentFor(live[0].Value.Uint64())
	if inBurst.Load() {
		want = max(want, burstPercent)
	}

	if 10*want < 9*percent || 10*want > 11*percent {
		debug.SetGCPercent(want)
		percent = want
	}
}

func percentFor(live uint64) int {
	return max(leastPercent, int(100*leastGarbage/max(live, leastHeap)))
}
