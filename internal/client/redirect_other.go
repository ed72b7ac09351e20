// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package client

import (
	"net"
	"net/netip"
)

func originalDestination(*net.TCPConn) (_ netip.AddrPort, redirected bool) {
	return netip.AddrPort{}, false
}
