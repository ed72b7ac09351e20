// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"errors"
	"os"
)

// isolatedVar is set in a program that Isolate started. It holds the path of the network namespace outside. The
// parent's own entry in /proc wouldn't do, because its first thread can be the one that entered the new namespace.
const isolatedVar = "CURFEW_TEST_ISOLATED"

var errNotIsolated = errors.New("this would change the host: call harness.Main or kit.Isolate in TestMain")

// Isolated returns an error unless this program was started by Isolate or runs in a guest. A helper that changes the
// network or starts an agent checks it first, and fails the test instead of skipping it.
func Isolated() error {
	if !startedByIsolate() && !InGuest() {
		return errNotIsolated
	}
	return nil
}

// InGuest reports whether this program runs in one of the disposable virtual machines of test/hosts.
func InGuest() bool { return os.Getenv("CURFEW_TEST_GUEST") != "" }

func startedByIsolate() bool { return os.Getenv(isolatedVar) != "" }
