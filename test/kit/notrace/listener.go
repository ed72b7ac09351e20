// SPDX-License-Identifier: Apache-2.0

//go:build linux

package notrace

import (
	"errors"
	"io"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A listener is the descriptor of seccomp_unotify(2). The unix package has its constants, but not its structures.
type listener int

// notification is the kernel's struct seccomp_notif: a system call that waits for an answer.
type notification struct {
	id   uint64
	pid  uint32
	_    uint32 // flags
	_    int32  // number of the system call
	_    uint32 // architecture
	_    uint64 // instruction pointer
	args [6]uint64
}

// response is the kernel's struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64 // return value
	errno int32 // negative
	flags uint32
}

// receive waits for the next call. It returns io.EOF when no process has the filter anymore.
func (l listener) receive() (notification, error) {
	for {
		// Only poll reports that end: the ioctl would block forever or fail at once, depending on the kernel.
		fds := []unix.PollFd{{Fd: int32(l), Events: unix.POLLIN}}
		_, err := unix.Poll(fds, -1)
		if err == nil && fds[0].Revents&unix.POLLHUP != 0 {
			return notification{}, io.EOF
		}

		var call notification
		if err == nil {
			err = l.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call))
		}

		// ENOENT means that a signal has interrupted the caller, which then repeats its call.
		if !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.ENOENT) {
			return call, err
		}
	}
}

func (l listener) isWaiting(call notification) bool {
	return l.ioctl(unix.SECCOMP_IOCTL_NOTIF_ID_VALID, unsafe.Pointer(&call.id)) == nil
}

func (l listener) allow(call notification) {
	l.send(response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE})
}

func (l listener) deny(call notification, errno unix.Errno) {
	l.send(response{id: call.id, errno: -int32(errno)})
}

func (l listener) send(r response) {
	_ = l.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r)) // fails only if the caller no longer waits
}

func (l listener) ioctl(request uintptr, argument unsafe.Pointer) error {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(l), request, uintptr(argument))
		switch errno {
		case 0:
			return nil
		case unix.EINTR: // a lost answer would leave the caller waiting forever
		default:
			return errno
		}
	}
}

func (l listener) close() { _ = unix.Close(int(l)) }
