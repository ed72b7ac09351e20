// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sandbox

import (
	"errors"
	"fmt"

	"github.com/elastic/go-seccomp-bpf"
	"github.com/landlock-lsm/go-landlock/landlock"
	ll "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/sys/unix"
)

// maxThreads limits the threads of the proxy process, which needs a few dozen.
const maxThreads = 4096

// Harden keeps other processes of the same user from reading this one's memory, which holds keys and tokens: by ptrace, through /proc,
// or in a core dump.
func Harden() error {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("prctl(PR_SET_DUMPABLE): %w", err)
	}
	return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{})
}

// Enter restricts this process for the rest of its life. It can start no other process, make only the system calls
// of a list, and use only paths and the system's files. Without Landlock, only their permissions protect files.
func Enter(paths Paths) error {
	if err := limitThreads(); err != nil {
		return fmt.Errorf("limit threads: %w", err)
	}
	return EnterSharingUser(paths)
}

// EnterSharingUser is Enter without a limit of threads. The kernel counts the threads of all programs of a user,
// and a person's desktop can have more than the limit.
func EnterSharingUser(paths Paths) error {
	config := landlock.V11.BestEffort()
	if err := config.RestrictPaths(paths.rules()...); err != nil {
		return fmt.Errorf("restrict files: %w", err)
	}
	if err := config.RestrictScoped(); err != nil {
		return fmt.Errorf("restrict signals: %w", err)
	}
	return filterSystemCalls()
}

// limitThreads keeps a lower limit, which systemd sets on hosts with little memory. Only root could raise it.
func limitThreads() error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NPROC, &limit); err != nil {
		return err
	}
	limit.Max = min(limit.Max, maxThreads)
	limit.Cur = min(limit.Cur, limit.Max)
	return unix.Setrlimit(unix.RLIMIT_NPROC, &limit)
}

// Examine describes what this kernel supports of Enter. It returns an error if something is missing.
func Examine() (string, error) {
	if !seccomp.Supported() {
		return "", errors.New("the kernel cannot filter system calls (seccomp)")
	}
	version, err := ll.LandlockGetABIVersion()
	if err != nil {
		return "", fmt.Errorf("system calls are filtered, but files are only protected by their permissions "+
			"because Landlock is unavailable: %w", err)
	}
	return fmt.Sprintf("system calls are filtered, and files are restricted by Landlock %d", version), nil
}
