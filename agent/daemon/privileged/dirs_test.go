// SPDX-License-Identifier: Apache-2.0

//go:build linux

package privileged

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/test/kit"
)

func TestOnlyNewDirectoriesAreOpenedToTheProxy(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))

	root := t.TempDir()
	c := &config.Config{State: root + "/var/lib/state/", Run: root + "/run/curfew"}
	c.Audit.Dir = c.Run + "/log/audit"
	if err := prepareDirs(c, uint32(os.Getuid()), uint32(os.Getgid())); err != nil {
		t.Fatal(err)
	}

	for dir, want := range map[string]os.FileMode{
		".": 0o700, "var": 0o711, "var/lib": 0o711, "var/lib/state": 0o700,
		"run": 0o755, "run/curfew": 0o755, "run/curfew/log": 0o711,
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

func TestTrailOnAReadOnlyFileSystemGetsAHint(t *testing.T) {
	kit.Need(t, kit.Mounts)

	readOnly := t.TempDir()
	if err := syscall.Mount("curfew-test", readOnly, "tmpfs", syscall.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(readOnly, syscall.MNT_DETACH) }) // TempDir reports a mount that stays

	c := &config.Config{State: t.TempDir(), Run: t.TempDir()}
	c.Audit.Dir = readOnly + "/curfew/audit"

	err := prepareDirs(c, uint32(os.Getuid()), uint32(os.Getgid()))
	if err == nil || !strings.Contains(err.Error(), "ReadWritePaths=") {
		t.Errorf("the error is: %v", err)
	}
}
