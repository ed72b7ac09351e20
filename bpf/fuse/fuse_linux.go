// SPDX-License-Identifier: Apache-2.0

package fuse

import (
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Fuse is a POSIX timer that sends SIGKILL to this process. Its system calls are raw, because they never block, and
// ordinary ones would wake the runtime's monitor thread.
type Fuse struct{ timer int32 }

// sigevent is the kernel's struct of that name, with notify at zero for SIGEV_SIGNAL. The kernel reads 64 bytes.
type sigevent struct {
	_      uintptr
	signal int32
	_      [56]byte
}

// New returns a fuse that does not run yet. The caller must call Close.
func New() (*Fuse, error) {
	f := &Fuse{}
	event := sigevent{signal: int32(unix.SIGKILL)}

	// CLOCK_MONOTONIC stands still while the host is suspended, which is no hang.
	_, _, errno := unix.RawSyscall(unix.SYS_TIMER_CREATE, unix.CLOCK_MONOTONIC,
		uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&f.timer)))
	if errno != 0 {
		return nil, os.NewSyscallError("timer_create", errno)
	}
	return f, nil
}

// Reset makes the kernel kill this process after a positive time, unless Reset or Close is called before.
func (f *Fuse) Reset(after time.Duration) error {
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(after))}
	_, _, errno := unix.RawSyscall6(unix.SYS_TIMER_SETTIME, uintptr(f.timer), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
	if errno != 0 {
		return os.NewSyscallError("timer_settime", errno)
	}
	return nil
}

// Close stops and frees the timer.
func (f *Fuse) Close() {
	_, _, _ = unix.RawSyscall(unix.SYS_TIMER_DELETE, uintptr(f.timer), 0, 0) // fails for an unknown timer only
}
