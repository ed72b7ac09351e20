// SPDX-License-Identifier: Apache-2.0

package lastinput

import (
	"context"
	"errors"
	"unsafe"

	"golang.org/x/sys/windows"
)

var errServiceSession = errors.New("Windows services have no desktop")

var getLastInputInfo = windows.NewLazySystemDLL("user32.dll").NewProc("GetLastInputInfo")

// lastInputInfo is LASTINPUTINFO of winuser.h.
type lastInputInfo struct {
	size  uint32
	ticks uint32
}

// askDesktop asks for the last input in this process's session. That of other users does not count.
func askDesktop(context.Context) (Reading, error) {
	var session uint32
	if err := windows.ProcessIdToSessionId(windows.GetCurrentProcessId(), &session); err != nil {
		return Reading{}, errNoDesktop
	}
	if session == 0 {
		return Reading{}, errServiceSession
	}

	// Call would panic on an edition without user32.dll.
	if err := getLastInputInfo.Find(); err != nil {
		return Reading{}, errNoDesktop
	}
	info := lastInputInfo{size: uint32(unsafe.Sizeof(lastInputInfo{}))}
	if ok, _, _ := getLastInputInfo.Call(uintptr(unsafe.Pointer(&info))); ok == 0 {
		return Reading{}, errNoAnswer
	}

	now := uint32(windows.DurationSinceBoot().Milliseconds())
	return Reading{Source: "Windows", Age: ticksSince(info.ticks, now)}, nil
}
