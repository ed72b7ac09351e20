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

// InstallNPM runs npm ci and the build script in a directory if its lockfile has changed since the last time.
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
	stamp := filepath.Join(dir, "node_modules", ".installed")
	if have, err := os.Stat(stamp); err == nil && !have.ModTime().Before(want.ModTime()) {
		return
	}
	npm(t, dir, "ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund")
	npm(t, dir, "run", "--if-present", "build")
	if err := os.WriteFile(stamp, nil, 0o644); err != nil {
		t.Fatal(err)
	}
}

func npm(t testing.TB, dir string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), installTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, "npm", args...)
	cmd.Dir = dir
	var out []byte
	err := kit.Outside(func() (err error) { out, err = cmd.CombinedOutput(); return err })
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}
