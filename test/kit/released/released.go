// SPDX-License-Identifier: Apache-2.0

// Package released builds earlier releases from the git history, and keeps them in the user's cache.
package released

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

var building sync.Mutex

// Source returns a directory with the files of a commit, and with its program curfew.
func Source(t testing.TB, commit string) string {
	t.Helper()
	kit.SkipIfShort(t, "builds a release")
	if _, err := exec.LookPath("git"); err != nil {
		kit.Unavailable(t, err)
	}

	tree := kit.Source(t, ".")
	if _, err := Tool(tree, "git", "cat-file", "-e", commit); err != nil {
		_, _ = os.Stat(filepath.Join(tree, ".git", "shallow")) // the cache of go test forgets the skip when this changes
		kit.Unavailable(t, "this checkout lacks release "+commit+"; get it with: git fetch --unshallow")
	}

	must := func(value string, err error) string {
		t.Helper()
		kit.Check(t, err)
		return value
	}

	commit = strings.TrimSpace(must(Tool(tree, "git", "rev-parse", commit))) // a name such as HEAD is no key for a cache

	building.Lock()
	defer building.Unlock()
	cache := filepath.Join(must(os.UserCacheDir()), "curfew-test")
	dir := filepath.Join(cache, "release-"+commit)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}

	must("", os.MkdirAll(cache, 0o755))
	work := must(os.MkdirTemp(cache, "new-release-"))
	defer os.RemoveAll(work)

	archive := filepath.Join(t.TempDir(), "release.tar")
	must(Tool(tree, "git", "archive", "-o", archive, commit))
	must(Tool(work, "tar", "-xf", archive))
	must(Tool(work, "go", "build", "-buildvcs=false", "-ldflags=-X main.version="+commit[:7], "./cmd/curfew"))
	if err := os.Rename(work, dir); err != nil && !os.IsExist(err) { // another test process may have been faster
		t.Fatal(err)
	}
	return dir
}

// Tool runs a build tool outside the test's network namespace, because it may download modules.
func Tool(dir, name string, args ...string) (string, error) {
	var out, problems bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.Stdout = &out
	cmd.Stderr = &problems
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	if err := kit.Outside(cmd.Run); err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &problems)
	}
	return out.String(), nil
}
