// SPDX-License-Identifier: Apache-2.0

package tcpstate

import (
	"net"
	"syscall"
)

// readiness is the answer of poll(2), which all systems have.
type readiness struct {
	readable bool // a read returns at once: with data, with the end of the stream, or with an error
	writable bool // the send buffer has room
	failed   bool
}

// control calls f with the socket below a connection, unless that is closed or missing.
func control(conn net.Conn, f func(fd uintptr)) {
	tcp := Socket(conn)
	if tcp == nil {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(f) // fails on a closed socket only
	}
}

// Readable reports whether a read of the socket below a connection would return at once. It works on all systems.
func Readable(conn net.Conn) (readable bool) {
	control(conn, func(fd uintptr) { readable = poll(fd).readable })
	return readable
}

// HasInput reports whether a socket is known to have unread bytes. Unlike Readable, it never takes the socket's error.
// It works on all systems, and also for Unix sockets, but does not look below a wrapper.
func HasInput(conn net.Conn) (has bool) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { has = hasInput(fd) }) // fails on a closed socket only
	}
	return has
}

// Draining replaces Of on all systems, for a socket that will get no more writes. It has only the fields that
// AwaitDelivery needs, and Unacknowledged is at most 1.
//
// It shrinks the send buffer to one byte. The socket then has room only when the peer has taken all data, or all but
// the system's smallest buffer.
func Draining(conn net.Conn) State {
	tcp := Socket(conn)
	if tcp == nil || tcp.SetWriteBuffer(1) != nil {
		return State{Closed: true}
	}

	s := State{Closed: true}
	control(conn, func(fd uintptr) {
		ready := poll(fd)
		s = State{Closed: ready.failed, PeerFull: !ready.writable, Unread: unread(fd)}
	})
	if s.PeerFull {
		s.Unacknowledged = 1
	}
	return s
}
