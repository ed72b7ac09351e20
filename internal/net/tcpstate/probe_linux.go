// SPDX-License-Identifier: Apache-2.0

package tcpstate

import (
	"time"

	"golang.org/x/sys/unix"
)

// HurriedProbes is the silence after which the kernel probes the peer of a socket, between HurryProbes and RelaxProbes.
const HurriedProbes = time.Second

// HurryProbes makes the kernel probe a silent peer at once. The answer shows in State.SinceAck. The socket must have
// keepalives.
func HurryProbes(fd int) { probeAfter(fd, HurriedProbes) }

// RelaxProbes undoes HurryProbes.
func RelaxProbes(fd int) { probeAfter(fd, probeInterval) }

func probeAfter(fd int, idle time.Duration) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, int(idle.Seconds())) // cannot fail on a TCP socket
}
