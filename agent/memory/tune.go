// SPDX-License-Identifier: Apache-2.0

package memory

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// leastGarbage keeps the 60 KiB of garbage of each handshake from causing a collection every few dozen handshakes.
	leastGarbage = 10 << 20
	// leastPercent is the garbage of a large heap, in percent of the live memory.
	leastPercent = 50
	// leastHeap is the live memory that Go assumes for a smaller heap.
	leastHeap = 4 << 20
)

// Tune lets garbage grow to half of the live memory, but to no less than 10 MiB. Idle connections then cost little. It
// holds for the rest of the process. GOGC in the environment takes precedence. The result is always nil.
func Tune() (ballast []byte) {
	if os.Getenv("GOGC") == "" {
		retune(0)
	}
	return nil
}

// retune sets the collector's percentage for the live memory, now and after each collection. A change stops all
// goroutines for a moment, so small ones are left out.
func retune(present int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	if want := percentFor(live[0].Value.Uint64()); 10*want < 9*present || 10*want > 11*present {
		debug.SetGCPercent(want)
		present = want
	}
	runtime.AddCleanup(new(*byte), retune, present) // the next collection frees it
}

func percentFor(live uint64) int {
	return max(leastPercent, int(100*leastGarbage/max(live, leastHeap)))
}
