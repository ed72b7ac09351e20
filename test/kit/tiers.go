// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"strings"
	"testing"
)

// Core puts a test of a suite into make test. Like Extra and Long, it is only a mark: call it in the body of the Test
// function itself, where test/kit/cmd/phases finds it. A plain go test ignores the marks.
func Core(t testing.TB) { checkMark(t) }

// Extra moves a unit test to make test-long, because it needs a program that make test does not install. Like the
// unmarked tests of a suite, it also runs in .ci/run if a mutant names it.
func Extra(t testing.TB) { checkMark(t) }

// Long moves a slow test to make test-long. It stays out of .ci/run even if a mutant names it.
func Long(t testing.TB) { checkMark(t) }

func checkMark(t testing.TB) {
	if strings.Contains(t.Name(), "/") {
		t.Fatal("a mark moves a whole Test function: for single subtests, use kit.Selects")
	}
}

// Selects reports whether to run a subtest, of which only some are long. A Test function that calls it is started
// twice, once for each kind.
func Selects(isLong bool) bool {
	long := os.Getenv(LongVariable)
	return long == "" || isLong == (long == "true")
}

// LongVariable says whether the long subtests run (true), or the others (false). A plain go test runs both.
const LongVariable = "CURFEW_TEST_LONG"

// Uncached keeps the result of a test out of the cache of go test, which knows nothing of the kernel or of installed
// programs. While make test collects results for the cache, it skips the test, and runs it with the core instead.
// Need, Unavailable and peers.Find call it.
func Uncached(t testing.TB) {
	t.Helper()

	if os.Getenv("CURFEW_TEST_CACHED") != "" {
		t.Skip(UncachedReason)
	}
}

// UncachedReason is the message of the skip in Uncached.
const UncachedReason = "it depends on this host, so it runs with the core"
