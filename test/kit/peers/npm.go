// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/mod/semver"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

var nodeVersion = sync.OnceValue(func() string {
	out, _ := exec.Command("node", "--version").Output() // no version sorts first
	return strings.TrimSpace(string(out))
})

// InstallNPM runs npm ci and the build script in a directory if its package files have changed.
func InstallNPM(t testing.TB, dir string) {
	t.Helper()
	Need(t, "node", "npm")
	if version := nodeVersion(); semver.Compare(version, "v26") < 0 {
		kit.Unavailable(t, "Node.js 26 is missing, and PATH has "+version+": install it, or micromamba for make setup")
	}
	lock, err := os.OpenFile(filepath.Join(dir, "package-lock.json"), os.O_RDONLY, 0)
	if err != nil {
		t.Fatalf("find the lockfile: %v", err)
	}
	defer lock.Close()
	// Tests of several packages run at the same time.
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatalf("lock: %v", err)
	}
	var want []byte
	for _, name := range []string{"package.json", "package-lock.json"} {
		text := kit.Must(os.ReadFile(filepath.Join(dir, name)))(t)
		want = append(want, text...)
	}
	stamp := filepath.Join(dir, "node_modules", ".installed")
	if have, err := os.ReadFile(stamp); err == nil && bytes.Equal(have, want) {
		return
	}
	if err := unix.Access(dir, unix.W_OK); err != nil {
		kit.Unavailable(t, "cannot install npm packages in this checkout: "+err.Error())
	}
	npm(t, dir, "ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund")
	npm(t, dir, "run", "--if-present", "build")
	kit.Check(t, os.WriteFile(stamp, want, 0o644))
}

// npm runs npm for as long as a busy machine needs. It gives up on a silent registry by itself.
func npm(t testing.TB, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "npm", args...)
	cmd.Dir = dir
	var out []byte
	err := kit.Outside(func() (err error) { out, err = cmd.CombinedOutput(); return err })
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}
