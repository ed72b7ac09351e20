// SPDX-License-Identifier: Apache-2.0

//go:build linux

package rundir

import (
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// ControlSocket is the listening control socket of an agent. Only root and its creator can connect to it.
type ControlSocket struct {
	Listener *os.File
	path     string
	lock     *os.File
}

// ListenControl opens the control socket at path. It replaces the socket of an agent that was killed, and returns an error if
// another agent serves it.
func ListenControl(path string) (*ControlSocket, error) {
	lock, err := lockControl(path)
	if err != nil {
		return nil, fmt.Errorf("control socket: %w", err)
	}
	listener, err := listenUnix(path)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("control socket: %w", err), lock.Close())
	}
	return &ControlSocket{Listener: listener, path: path, lock: lock}, nil
}

// Lock returns the file with the lock of the socket, for ResumeControl.
func (s *ControlSocket) Lock() *os.File { return s.lock }

// ResumeControl returns the socket that this process has opened before it executed its program anew.
func ResumeControl(path string, listener, lock *os.File) *ControlSocket {
	return &ControlSocket{Listener: listener, path: path, lock: lock}
}

// Close closes and removes the socket.
func (s *ControlSocket) Close() error {
	return errors.Join(s.Listener.Close(), os.Remove(s.path), s.lock.Close())
}

// lockControl locks the socket for this process. The lock ends with the process, also when it is killed. A proxy process that
// outlives it does not hold the lock.
func lockControl(path string) (*os.File, error) {
	lock, err := os.OpenFile(path+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = fmt.Errorf("another agent is serving %s: is it already running?", path)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

func listenUnix(path string) (*os.File, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	defer l.Close() // the returned file keeps the socket open
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, err
	}
	// Not l.File: passing that on makes the socket block, also in a proxy process that is using it.
	raw, err := l.SyscallConn()
	if err != nil {
		return nil, err
	}
	var fd int
	if err := raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) }); err != nil {
		return nil, err
	}
	if err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	return os.NewFile(uintptr(fd), path), nil
}
