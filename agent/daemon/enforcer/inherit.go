// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Inherited are the files that the enforcer passes to the proxy process. The proxy process must close them.
type Inherited struct {
	Pair     *os.File // for NewClient
	Settings *os.File // Settings.Content
	Control  *os.File // Config.Control
	Records  *os.File // Config.Records
	// Link leads to the proxy process that this one replaces in an upgrade. It is nil otherwise.
	Link *os.File

	// Replacement says that an earlier proxy process of the same enforcer has crashed or hung after its start.
	Replacement bool
}

// replacementEnv is set for Inherited.Replacement.
const replacementEnv = "CURFEW_REPLACEMENT"

// In an upgrade the process has the variable linkEnv, and after Inherited.Link the file of its own program.
const (
	linkEnv   = "CURFEW_HANDOVER"
	programFD = 8
)

// Inherit returns the files from the enforcer. Call it only once. It fails if the enforcer did not start this process.
func Inherit() (in Inherited, err error) {
	in.Replacement = os.Getenv(replacementEnv) != ""

	files := []**os.File{&in.Pair, &in.Settings, &in.Control, &in.Records}
	if os.Getenv(linkEnv) != "" {
		files = append(files, &in.Link)
		_ = unix.Close(programFD) // it was only needed to start
		// Only for people: ps would show the number of that descriptor, and not the name of other proxy processes.
		_ = os.WriteFile(fmt.Sprintf("/proc/self/task/%d/comm", os.Getpid()), []byte("exe"), 0)
	}
	for i, f := range files {
		fd := 3 + i // after standard input, output and error
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFD, unix.FD_CLOEXEC); err != nil {
			return in, fmt.Errorf("this process was not started by the enforcer: descriptor %d: %w", fd, err)
		}
		*f = os.NewFile(uintptr(fd), "inherited")
	}
	return in, nil
}
