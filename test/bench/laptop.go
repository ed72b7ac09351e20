// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// tunnelSocket is a descriptor of the socket through which curfew up or ssh -L receives a download. It shows what
// reaches the user's computer, as opposed to what is already waiting there.
type tunnelSocket int

// openTunnelSocket returns the socket of a process that has received the most bytes. The caller must close it.
func openTunnelSocket(p *process) (tunnelSocket, error) {
	pid := p.cmd.Process.Pid
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return -1, err
	}
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return -1, fmt.Errorf("open process %d: %w", pid, err)
	}
	defer unix.Close(pidfd)

	busiest := tunnelSocket(-1)
	for _, entry := range entries {
		number, _ := strconv.Atoi(entry.Name()) // all names are numbers
		fd, err := unix.PidfdGetfd(pidfd, number, 0)
		if err != nil {
			continue // it was closed meanwhile
		}

		other := tunnelSocket(fd)
		if other.received() > busiest.received() {
			busiest, other = other, busiest
		}
		other.close()
	}

	if busiest < 0 {
		return -1, fmt.Errorf("process %d has no socket with a download", pid)
	}
	return busiest, nil
}

// received returns the bytes that have arrived, including those of TLS or SSH. It returns 0 for other descriptors.
func (s tunnelSocket) received() uint64 {
	info, err := unix.GetsockoptTCPInfo(int(s), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0
	}
	return info.Bytes_received
}

func (s tunnelSocket) close() { _ = unix.Close(int(s)) } // fails for -1 only
