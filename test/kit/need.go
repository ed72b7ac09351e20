// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"
	"testing"
)

// A Privilege is an operation that some tests need, and that a host can refuse. It returns the refusal, or nil.
// It finds out by trying, because the user ID says little: root in a container cannot mount, and root of a user
// namespace cannot load BPF programs.
type Privilege func() error

// Need ends a test with Unavailable, unless it has all these privileges.
func Need(t testing.TB, privileges ...Privilege) {
	t.Helper()
	Uncached(t)

	for _, try := range privileges {
		if err := try(); err != nil {
			Unavailable(t, err)
		}
	}
}

// Unavailable ends a test that this host cannot run, for example because a program is missing. It skips the test, and
// make test names it with the reason in its closing summary. If CI is set, the test fails instead.
func Unavailable(t testing.TB, reason any) {
	t.Helper()
	Uncached(t) // the program may be there next time

	if InCI() {
		t.Fatalf("%v (%s)", reason, noSkipsInCI)
	} else {
		t.Skip(reason)
	}
}

const noSkipsInCI = "CI is set, so nothing may be skipped"

// InCI reports whether the variable CI is set, and is not "false".
func InCI() bool {
	ci := os.Getenv("CI")
	return ci != "" && ci != "false"
}
