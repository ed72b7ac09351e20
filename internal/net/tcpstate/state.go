// SPDX-License-Identifier: Apache-2.0

// Package tcpstate asks the kernel about the state of a TCP socket's data and its peer. Both sides of a tunnel use it,
// and it never reads or writes payload. Of only works on Linux; on other systems, it reports all queues as empty.
// Readable and Draining provide less information but work everywhere.
package tcpstate

import (
	"net"
	"runtime"
	"time"
)

// Known says whether this system answers.
const Known = runtime.GOOS == "linux"

// State is the state of a TCP socket.
type State struct {
	Closed         bool // the connection is over; received data can still be read
	Established    bool // neither side has closed it
	PeerClosed     bool // the peer's FIN has arrived, and the connection is not over yet
	Unacknowledged int  // bytes that the peer has not confirmed, sent or not; the end of the stream counts as one
	PeerFull       bool // they wait because the peer does not read
	Unread         int  // received bytes

	SinceData  time.Duration // since the last payload of the peer
	SinceSent  time.Duration // since our last payload
	SinceAck   time.Duration // since the last acknowledgement of the peer, also of a probe
	Silence    time.Duration // since the last packet of the peer, if it has missed several of ours; otherwise zero
	RetryAfter time.Duration // between two retransmissions
}

// Of returns the state of the socket below a connection. It looks through wrappers that have the method NetConn.
func Of(conn net.Conn) State {
	tcp := Socket(conn)
	if tcp == nil {
		return State{}
	}
	s := State{Closed: true}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { s = OfDescriptor(int(fd)) }) // fails on a closed socket only
	}
	return s
}

// Socket returns the socket below a connection, or nil.
func Socket(conn net.Conn) *net.TCPConn {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return Socket(wrapper.NetConn())
	}
	tcp, _ := conn.(*net.TCPConn)
	return tcp
}
