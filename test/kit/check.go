// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"path/filepath"
	"testing"
)

// Check ends the test if err isn't nil. Like t.Fatal, it must run on the test's goroutine.
func Check(t testing.TB, err error) {
	if err != nil {
		t.Helper() // only here, because benchmarks call Check in their loops
		t.Fatal(err)
	}
}

// Must is Check for both results of a call, and returns the first: kit.Must(net.Listen("tcp", addr))(t).
func Must[T any](value T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		Check(t, err)
		return value
	}
}

// ReadFile returns the text of a file. It joins the elements of the path.
func ReadFile(t testing.TB, path ...string) string {
	t.Helper()
	return string(Must(os.ReadFile(filepath.Join(path...)))(t))
}

// WriteFile writes a file that only its owner can read.
func WriteFile(t testing.TB, path, text string) {
	t.Helper()
	Check(t, os.WriteFile(path, []byte(text), 0o600))
}

// TempFile is WriteFile in a new directory of the test, and returns the path.
func TempFile(t testing.TB, name, text string) string {
	t.Helper()

	path := filepath.Join(t.TempDir(), name)
	WriteFile(t, path, text)
	return path
}
