// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"math"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// TCP never repeats a reset. If a long line loses one, an idle upstream keeps its shell, or its transaction with all
// locks. So the proxy sends a SYN from the same port, as in lostreset.go, but closes the socket at once. This host
// then resets whatever the upstream answers. The handshake never completes, so the server's program sees no new
// connection: MySQL and sshd would count that against the gateway.

// farRoundTrip is the least round trip of a far upstream. A local network hardly loses packets.
const farRoundTrip = 10 * time.Millisecond

// repeatsAfter has the times after the end at which a reset is repeated.
var repeatsAfter = [...]time.Duration{time.Second, 4 * time.Second, 15 * time.Second}

// farEnds has the addresses of a connection to a far upstream.
type farEnds struct{ local, server netip.AddrPort }

// farEndsOf returns nil for a near upstream, and for a connector, which notices the end by its own probes.
func farEndsOf(l *link) *farEnds {
	roundTrip := time.Duration(infoOf(l.Conn.(*net.TCPConn)).Rtt) * time.Microsecond
	if l.route != nil || roundTrip < farRoundTrip {
		return nil
	}
	return &farEnds{local: addrPortOf(l.LocalAddr()), server: addrPortOf(l.RemoteAddr())}
}

// repeatReset is for a connection that has ended with a reset. It does not block, and does nothing for nil.
func (e *farEnds) repeatReset() {
	if e == nil {
		return
	}

	for _, pause := range repeatsAfter {
		time.AfterFunc(pause, func() { _ = e.sendSYN() }) // it fails if a new connection has taken the place
	}
}

// sendSYN gets the port in the same two ways as dialFrom.
func (e *farEnds) sendSYN() error {
	family, server := sockaddrOf(e.server)
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	if err := ignoreAnswers(fd, family); err != nil {
		return err
	}
	if _, local := sockaddrOf(e.local); unix.Bind(fd, local) != nil {
		if err := allowOnlyPort(fd, e.local.Port()); err != nil {
			return err
		}
	}
	return unix.Connect(fd, server)
}

// ignoreAnswers keeps a handshake from completing if this thread is held up. No packet arrives from afar with the
// highest TTL. A socket filter would need privileges on some kernels.
func ignoreAnswers(fd, family int) error {
	if family == unix.AF_INET6 {
		return unix.SetsockoptInt(fd, unix.SOL_IPV6, unix.IPV6_MINHOPCOUNT, math.MaxUint8)
	}
	return unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_MINTTL, math.MaxUint8)
}

func sockaddrOf(a netip.AddrPort) (family int, _ unix.Sockaddr) {
	if ip := a.Addr().Unmap(); ip.Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: ip.As4(), Port: int(a.Port())}
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}
