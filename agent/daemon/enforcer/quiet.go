// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"cmp"
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Heartbeats are most of what an agent at rest does. An ordinary system call or a timer of the Go runtime also wakes the
// runtime's monitor thread. After a call that blocks, that thread polls some fifty times. So heartbeats wait only in the
// network poller, and use raw system calls on descriptors that never block.

// readQuietly waits for one message and reads it. b must not be empty.
func readQuietly(c syscall.RawConn, b []byte) (int, error) {
	return transfer(c.Read, "read", unix.SYS_READ, b)
}

// writeQuietly waits for room and writes one message. b must not be empty.
func writeQuietly(c syscall.RawConn, b []byte) error {
	_, err := transfer(c.Write, "write", unix.SYS_WRITE, b)
	return err
}

// writeIfRoom writes one message, or drops it. It waits neither for room nor for other writers. b must not be empty.
func writeIfRoom(c syscall.RawConn, b []byte) error {
	once := func(write func(uintptr) bool) error {
		return c.Control(func(fd uintptr) { write(fd) })
	}
	_, err := transfer(once, "write", unix.SYS_WRITE, b)
	if errors.Is(err, unix.EAGAIN) {
		return nil
	}
	return err
}

func transfer(whenReady func(func(uintptr) bool) error, name string, call uintptr, b []byte) (int, error) {
	var n uintptr
	var errno unix.Errno
	err := whenReady(func(fd uintptr) bool {
		n, _, errno = unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
		return errno != unix.EAGAIN
	})
	if err != nil || errno != 0 {
		return 0, cmp.Or(err, os.NewSyscallError(name, errno))
	}
	return int(n), nil
}

// quietTicker is a ticker in the kernel.
type quietTicker struct {
	file *os.File
	raw  syscall.RawConn
}

// newQuietTicker returns a running ticker. The caller must call stop.
func newQuietTicker(interval time.Duration) (*quietTicker, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}
	t := &quietTicker{file: os.NewFile(uintptr(fd), "ticker")}
	every := unix.NsecToTimespec(int64(interval))
	spec := unix.ItimerSpec{Interval: every, Value: every}
	err = os.NewSyscallError("timerfd_settime", unix.TimerfdSettime(fd, 0, &spec, nil))
	if err == nil {
		t.raw, err = t.file.SyscallConn()
	}
	if err != nil {
		t.stop()
		return nil, err
	}
	return t, nil
}

// wait waits for the next tick. It returns an error after stop.
func (t *quietTicker) wait() error {
	var ticks [8]byte
	_, err := readQuietly(t.raw, ticks[:])
	return err
}

// stop ends a running wait. Any goroutine may call it, also again.
func (t *quietTicker) stop() { _ = t.file.Close() }
