// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// stampedConn asks the kernel what has arrived on a socket, and when. So a reader that is late adds nothing.
type stampedConn struct {
	net.Conn
	raw  syscall.RawConn
	read atomic.Uint64

	// Only for the goroutine that reads.
	control     []byte
	lastArrival time.Time // of the bytes that were read last
}

func newStampedConn(conn *net.TCPConn) (*stampedConn, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}

	closed := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1) })
	return &stampedConn{Conn: conn, raw: raw, control: make([]byte, 64)}, cmp.Or(closed, err)
}

func (c *stampedConn) Read(p []byte) (n int, err error) {
	var controlLen int
	waitErr := c.raw.Read(func(fd uintptr) bool {
		n, controlLen, _, _, err = unix.Recvmsg(int(fd), p, c.control, 0)
		return err != unix.EAGAIN
	})
	if n <= 0 {
		return 0, cmp.Or(waitErr, err, io.EOF)
	}

	c.read.Add(uint64(n))
	c.lastArrival = time.Now() // the kernel needs a moment before it stamps packets
	if controlLen > 0 {
		stamp := c.control[unix.CmsgLen(0):]
		c.lastArrival = time.Unix(int64(binary.NativeEndian.Uint64(stamp)), int64(binary.NativeEndian.Uint64(stamp[8:])))
	}
	return n, nil
}

// progress counts the bytes of a socket, with those of TLS.
type progress struct {
	arrived, read uint64
	over          bool // no more can arrive
}

func (c *stampedConn) progress() progress {
	p := progress{read: c.read.Load(), over: true}

	_ = c.raw.Control(func(fd uintptr) { // a closed socket is over
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			p.arrived = info.Bytes_received
			p.over = info.State != unix.BPF_TCP_ESTABLISHED
		}
	})
	return p
}
