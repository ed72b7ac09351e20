// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// initialize runs a program that creates the directory "data" of a server. That takes seconds, so the result is cached
// until the program or its arguments change.
func (d serverDir) initialize(t testing.TB, program string, args ...string) {
	t.Helper()
	template, err := d.templateOf(program, args)
	kit.Check(t, err)
	if _, err = os.Stat(template); err == nil {
		err = copyTree(template, d.file("data"))
	} else {
		d.run(t, program, args...)
		err = saveTemplate(d.file("data"), template)
	}
	kit.Check(t, err)
}

// templateOf returns where the cache keeps the result of a command.
func (d serverDir) templateOf(program string, args []string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	info, err := os.Stat(program)
	if err != nil {
		return "", err
	}
	inputs := fmt.Sprintln(program, info.Size(), info.ModTime().UnixNano(), d.owner.Uid, d.owner.Gid, args)
	sum := sha256.Sum256([]byte(strings.ReplaceAll(inputs, d.path, "")))
	return filepath.Join(cache, "curfew-test", "data", fmt.Sprintf("%s-%x", filepath.Base(program), sum[:8])), nil
}

// saveTemplate copies a directory into the cache. Other tests see all of it or nothing.
func saveTemplate(data, template string) error {
	if err := os.MkdirAll(filepath.Dir(template), 0o755); err != nil {
		return err
	}
	partial, err := os.MkdirTemp(filepath.Dir(template), "partial-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(partial)
	if err := copyTree(data, partial); err != nil {
		return err
	}
	if err := os.Rename(partial, template); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil // another test was faster
}

// copyTree keeps owners and modes. It leaves holes for zeros, which fill most of a new redo log.
func copyTree(from, to string) error {
	if out, err := exec.Command("cp", "-aT", "--sparse=always", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s to %s: %w: %s", from, to, err, out)
	}
	return nil
}
