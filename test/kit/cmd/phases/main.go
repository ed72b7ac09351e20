// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Phases divides the tests between make test and make test-long. It is a helper of test/kit/scripts/test.sh.
//
//	phases lacks                        prints why this user cannot test the kernel's enforcement, or nothing
//	phases list PHASE DIR...            prints those of the packages that have tests in a phase
//	phases exec PHASE ROOT LOG TEST...  for go test -exec: runs the tests of a phase, and adds their CPU time to LOG
package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	hasPhase := len(args) > 1 && slices.Contains(phases, phase(args[1]))

	switch {
	case slices.Equal(args, []string{"lacks"}):
		if err := kit.Kernel(); err != nil {
			fmt.Println(err)
		}
		return nil

	case hasPhase && args[0] == "list":
		dirs, err := packagesOf(phase(args[1]), args[2:])
		for _, dir := range dirs {
			fmt.Println("./" + dir)
		}
		return err

	case hasPhase && args[0] == "exec" && len(args) > 4:
		return runTests(phase(args[1]), args[2], args[3], args[4:])
	}

	return fmt.Errorf("phases: wrong arguments %q: see go doc ./test/kit/cmd/phases", args)
}

// runTests runs the test program of the package in the working directory. root is the checkout's path without links.
func runTests(p phase, root, logPath string, command []string) error {
	wd, err := unix.Getwd()
	if err != nil {
		return err
	}
	dir, err := filepath.Rel(root, wd)
	if err != nil {
		return err
	}

	m, err := readMarks(".")
	if err != nil {
		return err
	}
	selection, hasTests := flagFor(p, dir, m)
	if !hasTests {
		return fmt.Errorf("phases: %s has no tests in the phase %s", dir, p)
	}
	if err := os.Setenv(kit.TargetVariable, p.target()); err != nil {
		return err
	}

	flags := []string{selection}
	if slices.Contains(onOneProcessor, dir) {
		flags = append(flags, "-test.cpu=1")
	}
	if atOnce := mostlyWaiting[dir]; atOnce > 0 && p == agents {
		flags = append(flags, fmt.Sprint("-test.parallel=", atOnce))
	}

	log, err := os.OpenFile(logPath, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()

	cpu, err := measure(append(command, flags...))
	fmt.Fprintf(log, "%.1f %s\n", cpu.Seconds(), dir)
	return err
}

// measure runs a command, and returns the CPU time of all its processes. That includes those which outlive their
// parents, as Chromium's do.
func measure(command []string) (cpu time.Duration, err error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("adopt orphans: %w", err)
	}

	runtime.LockOSThread() // Pdeathsig comes at the end of this thread
	defer runtime.UnlockOSThread()

	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		return 0, err
	}

	var status unix.WaitStatus
	for pid := 0; pid != cmd.Process.Pid; {
		var usage unix.Rusage
		pid, err = unix.Wait4(-1, &status, 0, &usage)
		if err != nil && err != unix.EINTR {
			return cpu, fmt.Errorf("wait for the tests: %w", err)
		}
		cpu += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}

	switch {
	case status.Signaled():
		return cpu, fmt.Errorf("signal: %v", status.Signal())
	case status.ExitStatus() != 0:
		return cpu, fmt.Errorf("exit status %d", status.ExitStatus())
	}
	return cpu, nil
}
