// SPDX-License-Identifier: Apache-2.0

package tcpstate

import (
	"unsafe"

	"golang.org/x/sys/windows"
)

var wsaPoll = windows.NewLazySystemDLL("ws2_32.dll").NewProc("WSAPoll")

// Constants of winsock2.h.
const (
	pollErr    = 0x0001
	pollHup    = 0x0002 // also after the end of the peer's stream
	pollNval   = 0x0004
	pollWrNorm = 0x0010
	pollRdNorm = 0x0100
)

// pollFD is WSAPOLLFD.
type pollFD struct {
	socket          uintptr
	events, revents int16
}

func poll(fd uintptr) readiness {
	p := pollFD{socket: fd, events: pollRdNorm | pollWrNorm}
	if n, _, _ := wsaPoll.Call(uintptr(unsafe.Pointer(&p)), 1, 0); int32(n) < 0 {
		return readiness{failed: true}
	}
	return readiness{
		readable: p.revents&(pollRdNorm|pollHup) != 0,
		writable: p.revents&pollWrNorm != 0,
		failed:   p.revents&(pollErr|pollNval) != 0,
	}
}

// unread returns the received bytes of a socket, or 0 after an error.
func unread(fd uintptr) int {
	var n, size uint32
	_ = windows.WSAIoctl(windows.Handle(fd), fionRead, nil, 0, (*byte)(unsafe.Pointer(&n)), 4, &size, nil, 0)
	return int(n)
}

func hasInput(fd uintptr) bool { return unread(fd) > 0 }
