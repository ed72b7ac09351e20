// SPDX-License-Identifier: Apache-2.0

package client

import (
	"os"
	"syscall"

	"golang.org/x/sys/windows"
)

const terminate = syscall.SIGTERM

var passedOn = []os.Signal{os.Interrupt}

func exitCode(s *os.ProcessState) int { return s.ExitCode() }

// detached makes a new process go on without the console of this one.
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.DETACHED_PROCESS | windows.CREATE_NEW_PROCESS_GROUP}
}

const terminalPath = "CONOUT$"

// InForeground reports whether this process gets the signals of a console. All of its processes do.
func InForeground() bool { return true }
