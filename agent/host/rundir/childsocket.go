// SPDX-License-Identifier: Apache-2.0

//go:build linux

package rundir

import (
	"errors"
	"io/fs"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// This file makes the Unix sockets at which the privileged process serves its proxy processes. It reads
// nothing from them.

// ListenForChild replaces the socket at path with one that only a user and root can open. Network is "unix" or "unixpacket".
func ListenForChild(network, path string, uid, gid uint32) (*net.UnixListener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix(network, &net.UnixAddr{Name: path})
	if err != nil {
		return nil, err
	}

	if err := errors.Join(os.Chmod(path, 0o600), os.Chown(path, int(uid), int(gid))); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// IsChild reports whether this process has started the peer. Another agent on the host can have the same user.
func IsChild(conn *net.UnixConn) bool {
	peer := PeerOf(conn)
	return peer != nil &&
		unix.Waitid(unix.P_PID, int(peer.Pid), new(unix.Siginfo), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) == nil
}

// PeerOf returns the process that opened a connection, or nil.
func PeerOf(conn *net.UnixConn) *unix.Ucred {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil
	}

	var peer *unix.Ucred
	_ = raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err != nil {
		return nil
	}
	return peer
}
