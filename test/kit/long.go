// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"strings"
	"testing"
)

// Long moves a test from make test to make test-long. Call it in the body of the Test function itself, where
// test/kit/cmd/phases finds it.
func Long(t testing.TB) {
	t.Helper()

	if strings.Contains(t.Name(), "/") {
		t.Fatal("kit.Long moves a whole Test function: for single subtests, use kit.Selects")
	}
}

// Selects reports whether to run a subtest, of which only some are long. A Test function that calls it is started by
// both targets.
func Selects(isLong bool) bool {
	target := os.Getenv(TargetVariable)
	return target == "" || isLong == (target == "test-long")
}

// TargetVariable names the target of make that runs a test: test or test-long. A plain go test runs the tests of both.
const TargetVariable = "CURFEW_TEST_TARGET"
