// SPDX-License-Identifier: Apache-2.0

//go:build unix

package tcpstate

import "golang.org/x/sys/unix"

// poll asks for each direction by itself. macOS reports no room together with a hang-up, and to it the end of the
// peer's stream is one.
func poll(fd uintptr) readiness {
	ask := func(event int16) int16 {
		fds := []unix.PollFd{{Fd: int32(fd), Events: event}}
		for {
			if _, err := unix.Poll(fds, 0); err == nil {
				return fds[0].Revents
			} else if err != unix.EINTR {
				return unix.POLLERR
			}
		}
	}
	in := ask(unix.POLLIN)
	out := ask(unix.POLLOUT)
	return readiness{
		readable: in&(unix.POLLIN|unix.POLLHUP) != 0,
		writable: out&unix.POLLOUT != 0,
		failed:   out&(unix.POLLERR|unix.POLLHUP|unix.POLLNVAL) != 0,
	}
}

// unread returns the received bytes of a socket, up to Backlog.
func unread(fd uintptr) int {
	n, _, _ := unix.Recvfrom(int(fd), make([]byte, Backlog), unix.MSG_PEEK) // Go's sockets do not block
	return max(n, 0)
}

func hasInput(fd uintptr) bool {
	n, err := unix.IoctlGetInt(int(fd), fionRead)
	return err == nil && n != 0
}
