// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"context"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

var (
	errWSL     = errors.New("WSL can't see Windows input")
	errWayland = errors.New("this Wayland desktop doesn't report activity")
)

func askDesktop(ctx context.Context) (Reading, error) {
	if isWSL() {
		return Reading{}, errWSL
	}

	if reading, err := askGNOME(ctx); err == nil {
		return reading, nil
	}
	reading, err := askDisplay(ctx, os.Getenv)
	if err == nil || errors.Is(err, errWayland) || errors.Is(err, errOtherHost) {
		return reading, err
	}

	// The unit of "curfew up --at-login" starts before the desktop, and so never gets its variables. A process that has
	// outlived a desktop has those of the old one.
	variables := systemdEnvironment(ctx)
	if variables["DISPLAY"] == "" && variables["WAYLAND_DISPLAY"] == "" {
		return reading, err
	}
	return askDisplay(ctx, func(name string) string { return variables[name] })
}

// askDisplay asks the X server of an environment.
func askDisplay(ctx context.Context, getenv func(string) string) (Reading, error) {
	if getenv("WAYLAND_DISPLAY") != "" || getenv("XDG_SESSION_TYPE") == "wayland" {
		return Reading{}, errWayland
	}
	return askX11(ctx, getenv("DISPLAY"), getenv("XAUTHORITY"))
}

// isWSL reports whether this is the Windows Subsystem for Linux. Its X server sees only the input of Linux programs.
func isWSL() bool {
	// Services lack the variable, and a kernel that the user has built lacks the name.
	if os.Getenv("WSL_DISTRO_NAME") != "" {
		return true
	}

	var system unix.Utsname
	if err := unix.Uname(&system); err != nil {
		return false
	}
	return strings.Contains(strings.ToLower(unix.ByteSliceToString(system.Release[:])), "microsoft")
}
