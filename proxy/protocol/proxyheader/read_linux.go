// SPDX-License-Identifier: Apache-2.0

package proxyheader

import (
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// Read waits for the header at the start of a connection, until the read deadline. It takes exactly the header from
// the socket. After ErrNone it has taken nothing. The error is io.EOF if the peer has closed without a byte.
func Read(c *net.TCPConn) (h Header, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return h, err
	}
	waitErr := raw.Read(func(fd uintptr) bool {
		h, err = take(int(fd))
		if err != errIncomplete {
			return true
		}
		if !hasClosed(int(fd)) { // a peek does not show that while there is data
			return false
		}
		if h, err = take(int(fd)); err == errIncomplete { // the rest may have come with the close
			err = fmt.Errorf("%w: the connection closed partway through it", ErrInvalid)
		}
		return true
	})
	if waitErr != nil {
		return h, waitErr
	}
	return h, err
}

// take removes a complete header from a socket. It does not wait.
func take(fd int) (Header, error) {
	var buf [MaxSize]byte
	n, _, err := unix.Recvfrom(fd, buf[:], unix.MSG_PEEK)
	switch {
	case err == unix.EAGAIN:
		return Header{}, errIncomplete
	case err != nil:
		return Header{}, os.NewSyscallError("recvfrom", err)
	case n == 0:
		return Header{}, io.EOF
	}
	h, size, err := parse(buf[:n])
	if err != nil {
		return Header{}, err
	}
	if n, err = unix.Read(fd, buf[:size]); err != nil {
		return Header{}, os.NewSyscallError("read", err)
	} else if n != size { // urgent data ends a read early
		return Header{}, fmt.Errorf("%w: it cannot be read in one piece", ErrInvalid)
	}
	return h, nil
}

func hasClosed(fd int) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err != nil || info.State != unix.BPF_TCP_ESTABLISHED
}
