// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"crypto/fips140"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// FIPSOnly is the variable with which Go refuses, mostly by a panic, all that FIPS 140-3 does not approve.
const FIPSOnly = "GODEBUG=fips140=only"

// UnderFIPSOnly runs the body of a top-level test in a new process with FIPSOnly, because Go reads that only at its start.
func UnderFIPSOnly(t *testing.T, body func()) {
	t.Helper()
	if fips140.Enforced() {
		body()
		return
	}

	child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), FIPSOnly)
	out, err := child.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Fatalf("with %s: %v\n%s", FIPSOnly, err, out)
	}
}
