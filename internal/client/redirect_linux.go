// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

// originalDestination returns the address that a program has connected to, if a rule has led it to a local port.
func originalDestination(tcp *net.TCPConn) (to netip.AddrPort, redirected bool) {
	local := tcp.LocalAddr().(*net.TCPAddr).AddrPort()
	if !local.Addr().Unmap().Is4() {
		return netip.AddrPort{}, false
	}

	withDescriptor(tcp, func(fd int) {
		// An IPv6Mreq has room for a struct sockaddr_in. The call fails if the kernel does not track the connection.
		answer, err := unix.GetsockoptIPv6Mreq(fd, unix.SOL_IP, unix.SO_ORIGINAL_DST)
		if err == nil {
			sockaddr := answer.Multiaddr
			to = netip.AddrPortFrom(netip.AddrFrom4([4]byte(sockaddr[4:8])), binary.BigEndian.Uint16(sockaddr[2:4]))
		}
	})
	return to, to.IsValid() && to != netip.AddrPortFrom(local.Addr().Unmap(), local.Port())
}
