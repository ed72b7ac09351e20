// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"path/filepath"
	"testing"
)

// startDir is the directory in which the test program has started. Under go test, it is that of the package.
var startDir, _ = os.Getwd() // Source reports a failure

// Source returns the absolute path of a file or directory of this checkout, such as "test/kit/oidc".
// runtime.Caller cannot tell it, because make builds with -trimpath.
func Source(t testing.TB, name string) string {
	t.Helper()

	for dir := startDir; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, name)
		}
	}

	t.Fatalf("found no go.mod above %q: run this test inside the checkout", startDir)
	return ""
}
