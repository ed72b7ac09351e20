// SPDX-License-Identifier: Apache-2.0

package usercmd

import (
	"os"
	"runtime"
	"runtime/debug"
)

// limitGarbage lets garbage grow to 1 MiB and a quarter of the live memory, until restore is called. By Go's default,
// the garbage of handshakes doubles the heap of each connection. GOGC in the environment takes precedence.
func limitGarbage() (restore func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}

	// The ballast keeps a small heap from being collected every few handshakes. Nothing touches its pages.
	ballast := make([]byte, 4<<20)
	before := debug.SetGCPercent(25)

	return func() {
		debug.SetGCPercent(before)
		runtime.KeepAlive(ballast)
	}
}
