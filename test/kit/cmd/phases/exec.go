// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

// A selection is what one run of go test runs. It goes through a file to the program that starts each package's tests.
type selection struct {
	Root  string // the checkout's path without links
	Phase phase
	Tests map[string][]string // their names, by directory
}

// flags returns those for the test program of a package.
func (s selection) flags(dir string) []string {
	flags := []string{"-test.run=" + anyOf(s.Tests[dir])}
	if slices.Contains(onOneProcessor, dir) {
		flags = append(flags, "-test.cpu=1")
	}
	if atOnce := mostlyWaiting[dir]; atOnce > 0 && s.Phase != s.Phase.long() {
		flags = append(flags, fmt.Sprint("-test.parallel=", atOnce))
	}
	return flags
}

func anyOf(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }

// runTests runs the test program of the package in the working directory, and adds its CPU time to cpu.txt beside the
// file with the selection.
func runTests(path string, command []string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var s selection
	if err := json.Unmarshal(text, &s); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}

	wd, err := unix.Getwd()
	if err != nil {
		return err
	}
	dir, err := filepath.Rel(s.Root, wd)
	if err != nil {
		return err
	}
	if len(s.Tests[dir]) == 0 {
		return fmt.Errorf("phases: %s has no tests in the phase %s", dir, s.Phase)
	}
	if err := os.Setenv(kit.LongVariable, strconv.FormatBool(s.Phase == s.Phase.long())); err != nil {
		return err
	}

	log, err := os.OpenFile(filepath.Join(filepath.Dir(path), "cpu.txt"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()

	runtime.LockOSThread() // Pdeathsig comes at the end of this thread
	defer runtime.UnlockOSThread()

	cmd := exec.Command(command[0], append(command[1:], s.flags(dir)...)...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = cmd.Wait()

	// These times include processes that outlive their parents, as Chromium's do, because kit.Isolate waits for them.
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	fmt.Fprintf(log, "%.1f %s\n", cpu.Seconds(), dir)
	return err
}
