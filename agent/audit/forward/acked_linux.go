// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"cmp"
	"net"

	"golang.org/x/sys/unix"
)

// acknowledged reports whether the other host has acknowledged all that was written. A reset connection is an error.
func acknowledged(conn *net.TCPConn) (bool, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false, err
	}
	var info *unix.TCPInfo
	controlErr := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if err := cmp.Or(controlErr, err); err != nil {
		return false, err
	}
	if info.State == unix.BPF_TCP_CLOSE { // the kernel has thrown away what was not acknowledged
		return false, unix.ECONNRESET
	}
	return info.Unacked == 0 && info.Notsent_bytes == 0, nil
}
