// SPDX-License-Identifier: Apache-2.0

//go:build unix

package usercmd

import (
	"os/signal"

	"golang.org/x/sys/unix"
)

func leadsSession(pid int) bool {
	leader, err := unix.Getsid(pid)
	return err == nil && leader == pid
}

// show writes to a terminal, and reports whether it could. It does not wait for one that is stopped.
func show(path string, text []byte) bool {
	signal.Ignore(unix.SIGTTOU) // with "stty tostop", it would stop this process, and so the connection

	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	_, err = unix.Write(fd, text)
	return err == nil
}
