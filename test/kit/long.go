// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"testing"
)

// TargetVariable names the target of make that runs a test: TargetTest or TargetLong. A plain go test does not set it,
// and runs the tests of both.
const TargetVariable = "CURFEW_TEST_TARGET"

// The values of TargetVariable.
const (
	TargetTest = "test"
	TargetLong = "test-long"
)

// Long moves a test from make test to make test-long. Call it in the body of the Test function itself, where
// test/internal/phases finds it.
func Long(t testing.TB) {
	t.Helper()

	if os.Getenv(TargetVariable) == TargetTest {
		t.Fatal("make test has started a long test: call kit.Long in the Test function itself, or use kit.Selects")
	}
}

// Selects reports whether to run a subtest, of which only some are long. A Test function that calls it is started by
// both targets.
func Selects(isLong bool) bool {
	target := os.Getenv(TargetVariable)
	return target == "" || isLong == (target == TargetLong)
}
