// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// The sockets of a flow never block, so Go's scheduler need not know of their system calls. Each ordinary one would
// wake its monitor thread. Recvfrom and sendto also skip the kernel's checks for files.
//
// These functions are for loops only. Without the monitor, nothing interrupts a goroutine that always has data, so
// poller.wait wakes it.

// rawResult converts the results of a raw system call.
func rawResult(n, _ uintptr, errno unix.Errno) (int, error) {
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// receiveInto reads from a socket that does not block. There are at most maxIovecs buffers.
func receiveInto(fd int, bufs ...[]byte) (int, error) {
	if len(bufs) > 1 {
		return transferVector(unix.SYS_RECVMSG, fd, bufs, 0)
	}
	return transfer(unix.SYS_RECVFROM, fd, bufs[0], 0)
}

// sendFrom writes to a socket that does not block. It takes the first maxIovecs buffers only.
func sendFrom(fd int, bufs [][]byte) (int, error) {
	if len(bufs) > 1 {
		return transferVector(unix.SYS_SENDMSG, fd, bufs[:min(len(bufs), maxIovecs)], unix.MSG_NOSIGNAL)
	}
	return transfer(unix.SYS_SENDTO, fd, bufs[0], unix.MSG_NOSIGNAL)
}

func transfer(call uintptr, fd int, p []byte, flags uintptr) (int, error) {
	return retry(func() (int, error) {
		return rawResult(unix.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))),
			uintptr(len(p)), flags, 0, 0))
	})
}

func transferVector(call uintptr, fd int, bufs [][]byte, flags uintptr) (int, error) {
	var vector [maxIovecs]unix.Iovec
	for i, b := range bufs {
		vector[i].Base = unsafe.SliceData(b)
		vector[i].SetLen(len(b))
	}
	message := unix.Msghdr{Iov: &vector[0]}
	message.SetIovlen(len(bufs))
	return retry(func() (int, error) {
		return rawResult(unix.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(&message)), flags))
	})
}

func retry(call func() (int, error)) (int, error) {
	for {
		n, err := call()
		if err != unix.EINTR {
			return n, err
		}
	}
}
