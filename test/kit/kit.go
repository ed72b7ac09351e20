// SPDX-License-Identifier: Apache-2.0

// Package kit has what all tests share: how they wait, and when they are skipped. The packages below it are the support
// code that tests outside test/ need too, and so cannot import from test/kit. Shipped code must import neither.
package kit

import (
	"flag"
	"testing"
	"time"
)

// Patience limits each wait in tests. An idle machine needs milliseconds.
const Patience = 60 * time.Second

// Eventually waits until a condition holds, and fails the test after Patience. Its pauses grow with the wait, because
// a condition can ask an agent.
func Eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for began := time.Now(); ; {
		asked := time.Now()
		if holds() {
			return
		}

		waited := time.Since(began)
		if waited > Patience {
			t.Fatalf("waited %v for this in vain: %s", Patience, what)
		}
		time.Sleep(max(2*time.Millisecond+waited/100, RestAfter(time.Since(asked))))
	}
}

// RestAfter returns how long to sleep after a look at a condition that took this long. A look that starts a program
// would otherwise take a whole processor from the agents that the test waits for.
func RestAfter(look time.Duration) time.Duration { return min(2*look, 250*time.Millisecond) }

// Short is testing.Short, also for TestMain.
func Short() bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return testing.Short()
}

// SkipIfShort leaves a test out of make quick. The reason completes "it ...", for example "is slow".
func SkipIfShort(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip("it " + reason)
	}
}
