// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// installTime limits the installation of packages.
const installTime = 2 * time.Minute

// InstallNPM runs npm ci in a directory if its lockfile has changed since the last time.
func InstallNPM(t testing.TB, dir string) {
	t.Helper()
	Need(t, "node", "npm")
	lock, err := os.OpenFile(filepath.Join(dir, "package-lock.json"), os.O_RDONLY, 0)
	if err != nil {
		t.Fatalf("find the lockfile: %v", err)
	}
	defer lock.Close()
	// Tests of several packages run at the same time.
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatalf("lock: %v", err)
	}
	want, err := lock.Stat()
	if err != nil {
		t.Fatal(err)
	}
	if have, err := os.Stat(filepath.Join(dir, "node_modules", ".package-lock.json")); err == nil && !have.ModTime().Before(want.ModTime()) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), installTime)
	defer cancel()
	npm := exec.CommandContext(ctx, "npm", "ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = dir
	var out []byte
	err = kit.Outside(func() (err error) { out, err = npm.CombinedOutput(); return err })
	if err != nil {
		t.Fatalf("npm ci: %v\n%s", err, out)
	}
}
