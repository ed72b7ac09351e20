// SPDX-License-Identifier: Apache-2.0

package main

import "net"

// tunnelUses are what a connection has carried before it is idle.
var tunnelUses = []struct {
	row            string
	size, requests int
}{
	{"tunnel: kB/connection, after 64 bytes", requestSize, 1},
	{"tunnel: kB/connection, after 512 KiB", pieceSize, 8},
}

func tunnelIdleMetrics() (list []metric) {
	for _, use := range tunnelUses {
		list = append(list, metric{name: use.row, most: 50})
	}
	return list
}

// takeTunnelIdle measures the memory of the program on the user's side, with its garbage. All connections stay open
// until the end, so that none gets the memory of an earlier one.
func takeTunnelIdle(t *trial) error {
	usersEnd := target{processes: t.processes[len(t.processes)-1:]}
	count := max(1, t.sizes.idle/8)

	var conns []net.Conn
	defer func() { closeAll(conns) }()

	if _, err := t.costOf(t.client().once); err != nil {
		return err
	}

	for _, use := range tunnelUses {
		before, err := usersEnd.resident()
		if err != nil {
			return err
		}

		message := make([]byte, use.size)
		for range count {
			conn, err := t.client().open(cmdEcho, int64(use.size))
			if err != nil {
				return err
			}
			conns = append(conns, conn)

			for range use.requests {
				if err := request(conn, message); err != nil {
					return err
				}
			}
		}

		after, err := usersEnd.resident()
		if err != nil {
			return err
		}
		t.values[use.row] = 1.024 * float64(after-before) / float64(count)
	}
	return nil
}
