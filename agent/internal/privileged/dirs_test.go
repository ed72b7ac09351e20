// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
)

func TestOnlyNewDirectoriesAreOpenedToTheProxy(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))

	root := t.TempDir()
	c := &config.Config{State: root + "/var/lib/state/", Run: root + "/run/curfew"}
	c.Audit.Dir = root + "/log/audit"
	if err := prepareDirs(c, uint32(os.Getuid()), uint32(os.Getgid())); err != nil {
		t.Fatal(err)
	}

	for dir, want := range map[string]os.FileMode{
		".": 0o700, "var": 0o711, "var/lib": 0o711, "var/lib/state": 0o700, "run": 0o755, "run/curfew": 0o755, "log": 0o711,
	} {
		info, err := os.Stat(filepath.Join(root, dir))
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has the mode %v, want %v", dir, got, want)
		}
	}
}
