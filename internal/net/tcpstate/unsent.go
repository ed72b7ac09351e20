// SPDX-License-Identifier: Apache-2.0

//go:build linux || darwin

package tcpstate

import (
	"net"

	"golang.org/x/sys/unix"
)

// LimitUnsent makes the socket below a connection count as full while about limit bytes wait for a peer that doesn't
// read. Data in flight doesn't count, so the limit doesn't slow down a distant peer.
//
// Linux then blocks a write. macOS applies the limit only when the socket is polled, so call AwaitRoom before a write.
func LimitUnsent(conn net.Conn, limit int) {
	control(conn, func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, limit) // some sandboxes lack it
	})
}

// AwaitRoom returns when the socket below a connection has room, or when a write would fail.
func AwaitRoom(conn net.Conn) {
	tcp := Socket(conn)
	if tcp == nil {
		return
	}

	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Write(func(fd uintptr) bool { // the write gets the same error
			ready := poll(fd)
			return ready.writable || ready.failed
		})
	}
}
