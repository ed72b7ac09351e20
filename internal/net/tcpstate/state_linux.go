// SPDX-License-Identifier: Apache-2.0

package tcpstate

import (
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// OfDescriptor returns the state of a socket.
func OfDescriptor(fd int) State {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return State{Closed: true}
	}
	s := State{
		Closed:      info.State == unix.BPF_TCP_CLOSE,
		Established: info.State == unix.BPF_TCP_ESTABLISHED,
		PeerFull:    info.Unacked == 0 && info.Notsent_bytes > 0,
		SinceData:   time.Duration(info.Last_data_recv) * time.Millisecond,
		SinceSent:   time.Duration(info.Last_data_sent) * time.Millisecond,
		SinceAck:    time.Duration(info.Last_ack_recv) * time.Millisecond,
		RetryAfter:  time.Duration(info.Rto) * time.Microsecond,
	}
	switch info.State {
	case unix.BPF_TCP_CLOSE_WAIT, unix.BPF_TCP_CLOSING, unix.BPF_TCP_LAST_ACK:
		s.PeerClosed = true
	}
	s.Unacknowledged, _ = unix.IoctlGetInt(fd, unix.SIOCOUTQ) // these fail on listeners only
	s.Unread, _ = unix.IoctlGetInt(fd, unix.SIOCINQ)
	// The counts have eight bits. A peer that does not read is probed only every two minutes.
	silence := min(s.SinceAck, s.SinceData)
	if info.Probes > 1 || info.Retransmits > 1 || silence > 5*time.Minute {
		s.Silence = silence
	}
	return s
}

func setUserTimeout(tcp *net.TCPConn, timeout time.Duration) error {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
	})
	return errors.Join(closed, err)
}

// fionRead is the ioctl FIONREAD.
const fionRead = unix.SIOCINQ
