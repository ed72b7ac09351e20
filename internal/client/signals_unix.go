// SPDX-License-Identifier: Apache-2.0

//go:build unix

package client

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const terminate = syscall.SIGTERM

var passedOn = []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}

// exitCode returns the status that a shell would give: 128 and the signal's number for a command
// that was killed.
func exitCode(s *os.ProcessState) int {
	if ws, ok := s.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return 128 + int(ws.Signal())
	}
	return s.ExitCode()
}

// detached makes a new process go on without the terminal of this one.
func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

const terminalPath = "/dev/tty"

// InForeground reports whether this process gets the signals of a terminal.
func InForeground() bool {
	tty, err := os.Open(terminalPath)
	if err != nil {
		return false
	}
	defer tty.Close()
	foreground, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	own, _ := unix.Getpgid(0) // never fails for this process
	return err == nil && foreground == own
}
