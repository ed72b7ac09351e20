// SPDX-License-Identifier: Apache-2.0

package harness

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Main runs the tests of a package under kit.Isolate and exits. Call it in TestMain.
// Four tests run at a time, because they mostly wait.
func Main(m *testing.M) { runSuite(m, "4") }

// MainBusy is Main for tests that each keep a processor busy, for example with a browser. Two run at a time.
// More would finish no sooner, and each would come closer to its deadlines.
func MainBusy(m *testing.M) { runSuite(m, "2") }

// runSuite takes the default of -parallel.
func runSuite(m *testing.M, parallel string) {
	kit.NeedKernel()
	kit.Isolate()
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		_ = flag.Set("test.parallel", parallel) // a number
	}
	os.Exit(m.Run())
}

// Binary returns the path of the curfew program, built from this source tree.
func Binary(t testing.TB) string { return program(t, "curfew") }

// Demo returns the path of curfew-demo.
func Demo(t testing.TB) string { return program(t, "curfew-demo") }

func program(t testing.TB, name string) string {
	t.Helper()
	kit.WatchProduct(t)

	dir := kit.Must(build())(t)
	return filepath.Join(dir, name)
}

// build returns the directory of the programs. make test builds them first and names it, which saves each suite a look
// at all sources.
var build = sync.OnceValues(func() (dir string, err error) {
	if dir := os.Getenv("CURFEW_TEST_PROGRAMS"); dir != "" {
		return dir, nil
	}
	err = kit.Outside(func() (err error) { dir, err = buildShared(); return err })
	return dir, err
})

// buildShared returns a directory with the programs. The test processes of all packages share it, because linking takes seconds.
func buildShared() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	cache = filepath.Join(cache, "curfew-test")
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", err
	}
	lock, err := os.OpenFile(filepath.Join(cache, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return "", err
	}
	defer lock.Close() // unlocks
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	ids, err := goCommand("list", "-deps", "-export", "-f", "{{.BuildID}}") // they change with the source of any package
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, fmt.Sprintf("curfew-%x", sha256.Sum256(ids)))
	now := time.Now()
	if os.Chtimes(dir, now, now) == nil {
		return dir, nil
	}
	if err := removeUnused(cache); err != nil {
		return "", err
	}
	if _, err := goCommand("build", "-o", dir+".new/"); err != nil {
		return "", err
	}
	return dir, os.Rename(dir+".new", dir)
}

// removeUnused deletes programs that no test has used for a day.
func removeUnused(cache string) error {
	dirs, err := filepath.Glob(filepath.Join(cache, "curfew-*"))
	for _, dir := range dirs {
		if info, statErr := os.Stat(dir); err == nil && statErr == nil && time.Since(info.ModTime()) > 24*time.Hour {
			err = os.RemoveAll(dir)
		}
	}
	return err
}

// goCommand runs the go command for both programs and returns its output.
func goCommand(args ...string) ([]byte, error) {
	cmd := exec.Command("go", append(args, "-buildvcs=false", // git refuses another user's checkout
		"github.com/curfew-proxy/curfew/cmd/curfew", "github.com/curfew-proxy/curfew/cmd/curfew-demo")...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.Output()
	if exit, ok := err.(*exec.ExitError); ok {
		err = fmt.Errorf("go %s: %w\n%s", args[0], err, exit.Stderr)
	}
	return out, err
}
