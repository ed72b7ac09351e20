// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit/notrace"
)

// Isolate runs this program again, apart from the host, and exits with its status. In that second run it returns at
// once. Call it first in TestMain. The program gets its own network, mounts and bpffs, and neither it nor its children
// can load tracing programs. When it ends, also by a timeout or a crash, so do all processes that it has started.
//
// Isolate never falls back on the host. If it lacks the privilege Isolation, it exits with status 1.
func Isolate() {
	if startedByIsolate() {
		return
	}

	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Args[0] = os.Args[0]
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr

	var err error
	if needsUserNamespace() {
		err = runInUserNamespace(cmd) // where it calls Isolate again, as root
	} else {
		err = runIsolated(cmd, runInOwnSession)
	}

	exit, ran := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil:
		os.Exit(0)
	case ran && exit.Exited():
		os.Exit(exit.ExitCode())
	case ran || errors.Is(err, notrace.ErrRefused):
		fmt.Fprintln(os.Stderr, err)
	default:
		fmt.Fprintln(os.Stderr, "cannot isolate the tests from the host:", err)
	}
	os.Exit(1)
}

// IsolateOrSkip is Isolate for unit tests. Without the privilege Isolation, it skips the whole package, or fails if CI
// is set.
func IsolateOrSkip() {
	if err := Isolation(); err != nil {
		skipPackage(err)
	}
	Isolate()
}

// IsolateIfPossible is Isolate for a package in which only some tests need it. Those must call Need with Mounts or
// Isolation. The others also run on a host that can't isolate them.
func IsolateIfPossible() {
	if Isolation() == nil {
		Isolate()
	}
}

func tryIsolation() error {
	switch {
	case startedByIsolate():
		return nil
	case needsUserNamespace():
		return errnoOf(tryUserNamespace())
	default:
		return runIsolated(exec.Command("true"), (*exec.Cmd).Run)
	}
}

func runIsolated(cmd *exec.Cmd, run func(*exec.Cmd) error) error {
	outside, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer outside.Close()
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=/proc/%d/fd/%d", isolatedVar, os.Getpid(), outside.Fd()))

	host, err := network.NewHost()
	if err != nil {
		return err
	}
	defer host.Close()

	// Namespaces and seccomp filters belong to a thread, and a child inherits those of the thread that starts it. This
	// thread ends with the function, so the rest of the process is unaffected.
	return host.Do(func() error {
		if err := unshareMounts(); err != nil {
			return err
		}

		guard, err := notrace.Install(os.Stderr)
		if err != nil {
			return err
		}

		err = run(cmd)

		// An agent may carry on without the programs, so passing tests don't prove that nothing was refused.
		if refusal := guard.Err(); refusal != nil {
			return refusal
		}
		return err
	})
}

// unshareMounts gives the calling thread its own mounts, with an empty bpffs.
func unshareMounts() error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("create mount namespace: %w", err)
	}

	// Under systemd, the copies still share new mounts with the host.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}

	// Root of a user namespace can't mount a bpffs, but it has nothing to pin either.
	err := unix.Mount("bpf", "/sys/fs/bpf", "bpf", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "mode=700")
	if err != nil && BPF() == nil {
		return fmt.Errorf("mount bpffs: %w", err)
	}
	return nil
}
