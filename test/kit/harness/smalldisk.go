// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// UseSmallDisk restarts the agent with its state on a small file system. It returns a function that fills that.
func (a *Agent) UseSmallDisk(t testing.TB) (fill func()) {
	t.Helper()
	a.Stop(t)
	script := fmt.Sprintf("cp -a %[1]s %[2]s && mount -t tmpfs -o size=8m curfew-test %[1]s && cp -aT %[2]s %[1]s",
		a.State(), filepath.Join(t.TempDir(), "state"))
	t.Cleanup(func() {
		a.Stop(t)
		if err := syscall.Unmount(a.State(), syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	a.Run(t)

	return func() {
		err := os.WriteFile(filepath.Join(a.State(), "filler"), make([]byte, 8<<20), 0o600)
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("the disk is not full: %v", err)
		}
	}
}
