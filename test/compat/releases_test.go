// SPDX-License-Identifier: Apache-2.0

// Package compat checks the two promises of docs/guides/upgrade.md: programs written against a release keep working,
// and what a release stored opens whole. README.md says what to do when one of these tests fails.
package compat

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/test/internal/harness"
	"github.com/curfew-proxy/curfew/test/kit"
)

// release is a released commit.
type release string

// first has other Go packages and node messages than all later releases, and neither `curfew up` nor an audit trail.
const first release = "8f2ba741928513769c85cc03375e5554f8d91125"

// releases begins with the oldest.
var releases = []release{
	first,
	"d2312dff3c20b5349bf5fe108c8ec90f2b933d4b",
	"23860a13ab32e1e8a9078173d3eb6ccae8381ec3",
	"8a8cc5f2a5486a427028428f3b227e190f9886fb",
}

var (
	// sinceSecond are the releases that share Go packages and node messages with this tree.
	sinceSecond = releases[1:]
	// onlySecond lacks locks, provisioned users and upgrades in place. The releases in sinceThird have them.
	onlySecond, sinceThird = releases[1:2], releases[2:]
	// sinceFourth have members' records, accounts, connectors and lists of ends. The nodes of secondAndThird lack them.
	secondAndThird, sinceFourth = releases[1:3], releases[3:]
)

const (
	module = "github.com/curfew-proxy/curfew"
	tree   = "../.."
)

// With -short, or without privileges, the tests that need no agent still run.
func TestMain(m *testing.M) {
	if kit.Short() || kit.Kernel() != nil {
		os.Exit(m.Run())
	}
	harness.Main(m)
}

func (r release) String() string { return string(r[:7]) }

// each runs a test for each release, side by side.
func each(t *testing.T, list []release, test func(*testing.T, release)) {
	t.Parallel()
	watchTree(t)
	for _, r := range list {
		t.Run(r.String(), func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// watchTree makes the cache of go test notice a change of the product. It tracks only what the test itself opens.
func watchTree(t *testing.T) {
	for _, dir := range []string{"agent", "bpf", "cmd", "gossip", "internal", "proxy"} {
		check(t, filepath.WalkDir(filepath.Join(tree, dir), func(_ string, _ os.DirEntry, err error) error { return err }))
	}
}

var building sync.Mutex

// source returns a directory with the release's files and its program. It needs the git history.
func (r release) source(t *testing.T) string {
	t.Helper()
	kit.SkipIfShort(t, "builds a release")
	if _, err := exec.LookPath("git"); err != nil {
		kit.Unavailable(t, err)
	}
	if _, err := tool(tree, "git", "cat-file", "-e", string(r)); err != nil {
		_, _ = os.Stat(filepath.Join(tree, ".git", "shallow")) // the cache of go test forgets the skip when this changes
		kit.Unavailable(t, "this checkout lacks release "+string(r)+"; get it with: git fetch --unshallow")
	}
	building.Lock()
	defer building.Unlock()
	cache := filepath.Join(must(os.UserCacheDir())(t), "curfew-test")
	dir := filepath.Join(cache, "release-"+string(r))
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	check(t, os.MkdirAll(cache, 0o755))
	work := must(os.MkdirTemp(cache, "new-release-"))(t)
	defer os.RemoveAll(work)
	archive := filepath.Join(t.TempDir(), "release.tar")
	must(tool(tree, "git", "archive", "-o", archive, string(r)))(t)
	must(tool(work, "tar", "-xf", archive))(t)
	must(tool(work, "go", "build", "-buildvcs=false", "-ldflags=-X main.version="+r.String(), "./cmd/curfew"))(t)
	if err := os.Rename(work, dir); err != nil && !os.IsExist(err) { // another test process may have been faster
		t.Fatal(err)
	}
	return dir
}

func (r release) program(t *testing.T) string {
	t.Helper()
	return filepath.Join(r.source(t), "curfew")
}

// api returns a file with the release's exported names, as this build of apidiff writes them.
func (r release) api(t *testing.T, apidiff string) string {
	t.Helper()
	source := r.source(t)
	path := filepath.Join(source, fmt.Sprintf("api-%x", sha256.Sum256(must(os.ReadFile(apidiff))(t))))
	if _, err := os.Stat(path); err != nil {
		unfinished := fmt.Sprint(path, ".", os.Getpid())
		must(tool(source, apidiff, "-m", "-w", unfinished, module))(t)
		check(t, os.Rename(unfinished, path))
	}
	return path
}

// tool runs a build tool outside the test's network namespace, because it may download modules.
func tool(dir, name string, args ...string) (string, error) {
	var out, problems bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &problems
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	if err := kit.Outside(cmd.Run); err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &problems)
	}
	return out.String(), nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// must takes both results of a call: must(os.ReadFile(path))(t).
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return value
	}
}
