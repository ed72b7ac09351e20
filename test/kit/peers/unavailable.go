// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"os"
	"testing"
)

// Unavailable ends a test that this host cannot run, for example because a program is missing. It skips the test, and
// make test names it with the reason in its closing summary. If CI is set, the test fails instead.
func Unavailable(t testing.TB, reason any) {
	t.Helper()
	// The cache of go test ignores files outside the module, but notes the variables that a test reads. make test lists
	// the missing programs in this one, so a skipped test runs again when its program has been installed.
	_ = os.Getenv("CURFEW_TEST_MISSING")
	if ci := os.Getenv("CI"); ci != "" && ci != "false" {
		t.Fatalf("%v (with CI=%s, this test may not be skipped)", reason, ci)
	} else {
		t.Skip(reason)
	}
}

// Need ends the test like Find, unless all these programs or files are installed.
func Need(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		Find(t, program)
	}
}
