// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"context"
	"errors"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

var errOtherUser = errors.New("you aren't the user at this Mac's console")

// askDesktop asks the kernel's registry of devices, because the frameworks for that need cgo.
func askDesktop(ctx context.Context) (Reading, error) {
	// HIDIdleTime counts anybody's input. The console belongs to the user whose desktop is in front, and to root at
	// the login window.
	var console unix.Stat_t
	if err := unix.Stat("/dev/console", &console); err != nil || console.Uid == 0 {
		return Reading{}, errNoDesktop
	}
	if int(console.Uid) != os.Getuid() {
		return Reading{}, errOtherUser
	}

	// These options print the objects of one class, without their children.
	listing, err := exec.CommandContext(ctx, "/usr/sbin/ioreg", "-r", "-c", "IOHIDSystem", "-d", "1").Output()
	if err != nil {
		return Reading{}, errNoAnswer
	}

	age, ok := parseHIDIdleTime(listing)
	if !ok {
		return Reading{}, errNoAnswer
	}
	return Reading{Source: "macOS", Age: age}, nil
}
