// SPDX-License-Identifier: Apache-2.0

//go:build linux

package opa

import (
	"os/exec"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// make test-long runs the tests named TestBuild first, so that no build competes with a deadline.
func TestBuildServer(t *testing.T) {
	kit.SkipIfShort(t, "builds Open Policy Agent")
	kit.Need(t, kit.Kernel) // only tests with agents use it
	if out, err := exec.Command(Binary(t), "version").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
