// SPDX-License-Identifier: Apache-2.0

// Package scripts tests the scripts that set up the tests. It installs nothing.
package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

const fakeAptCache = `#!/bin/sh
case $1 in
policy) printf %s "$POLICY" ;;
show) printf 'Package: firefox\nPre-Depends: snapd\n\nPackage: chromium\n%s' "$SHOW" ;;
esac
`

func TestSetupInstallsOnlyWhatTheSystemHas(t *testing.T) {
	script, err := os.ReadFile("installable.sh") // so that the test cache notices a change
	kit.Check(t, err)
	bin := t.TempDir()
	kit.Check(t, os.WriteFile(filepath.Join(bin, "apt-cache"), []byte(fakeAptCache), 0o755))
	const (
		policy = "chromium:\n  Installed: (none)\n  Candidate: "
		absent = "setup: leaving out chromium: this system has no such package"
		snap   = "setup: leaving out chromium: this system has it only as a snap"
	)
	for _, tc := range []struct{ name, policy, show, want string }{
		{"a package", policy + "140.0-1\n", "Depends: libsnapd-glib1, snapd-glib\nSuggests: snapd\n", "chromium"},
		{"an unknown name", "", "", absent},
		{"no candidate", policy + "(none)\n", "", absent},
		{"only a similar name", "chromium-bsu:\n  Candidate: 0.9\n", "", absent},
		{"a snap", policy + "2:1snap1-0ubuntu2\n", "Pre-Depends: debconf, snapd\n", snap},
		{"a snap that needs a new snapd", policy + "1:85.0\n", "Depends: snapd (>= 2.54), debconf\n", snap},
	} {
		cmd := exec.Command("bash", "-c", string(script), "installable.sh", "chromium")
		cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "POLICY=" + tc.policy, "SHOW=" + tc.show}
		if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != tc.want {
			t.Errorf("%s: %q, %v; want %q", tc.name, out, err, tc.want)
		}
	}
}
