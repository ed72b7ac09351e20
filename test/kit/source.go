// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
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

// productSources has all that the programs are built from.
var productSources = []string{"agent", "bpf", "cmd", "gossip", "internal", "proxy", "go.mod", "go.sum"}

var watching sync.Once

// WatchProduct makes go test run this package again after any change of the product. Call it in a test that lets the go
// command read the source: the cache of go test knows only the imports, and the files that the test itself opens.
func WatchProduct(t testing.TB) {
	t.Helper()

	watching.Do(func() {
		for _, name := range productSources {
			// For each opened directory, the cache keeps the sizes and times of its files.
			err := filepath.WalkDir(Source(t, name), func(_ string, _ fs.DirEntry, err error) error { return err })
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}
