// SPDX-License-Identifier: Apache-2.0

//go:build linux

package notrace

import (
	"unsafe"

	"github.com/elastic/go-seccomp-bpf/arch"
	"golang.org/x/sys/unix"
)

// The filter identifies itself by answering a command that bpf(2) doesn't have with an unusual error.
const (
	markerCommand = 0x7fff_ffff
	markerErrno   = unix.EALREADY
)

// These are offsets in the kernel's struct seccomp_data.
const (
	numberOffset  = 0
	archOffset    = 4
	commandOffset = 16 // the low half of the first argument, on a little-endian machine
)

// installFilter makes each BPF_PROG_LOAD of the calling thread wait for an answer from the listener. A filter can't
// decide by itself, because the program's type is behind a pointer.
func installFilter() (listener, error) {
	native, err := arch.GetInfo("")
	if err != nil {
		return 0, err
	}

	const (
		load    = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		ifEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K // otherwise it skips Jf instructions
		answer  = unix.BPF_RET | unix.BPF_K
	)
	filter := []unix.SockFilter{
		{Code: load, K: archOffset},
		{Code: ifEqual, K: uint32(native.ID), Jf: 7},
		{Code: load, K: numberOffset},
		{Code: ifEqual, K: unix.SYS_BPF, Jf: 5},
		{Code: load, K: commandOffset},
		{Code: ifEqual, K: unix.BPF_PROG_LOAD, Jf: 1},
		{Code: answer, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: ifEqual, K: markerCommand, Jf: 1},
		{Code: answer, K: unix.SECCOMP_RET_ERRNO | uint32(markerErrno)},
		{Code: answer, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	// Without SPEC_ALLOW, some kernels turn on mitigations that would distort benchmarks.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return listener(fd), nil
}

// isFiltered reports whether the calling thread has inherited the filter.
func isFiltered() bool {
	_, _, errno := unix.Syscall(unix.SYS_BPF, markerCommand, 0, 0)
	return errno == markerErrno
}
