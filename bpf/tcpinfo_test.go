// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf

import (
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
)

func mustAddrPort(s string) netip.AddrPort { return netip.MustParseAddrPort(s) }

// bytesReceived asks the kernel how much payload an IPv4 socket has taken in.
func bytesReceived(t testing.TB, s session.Socket) uint64 {
	t.Helper()
	all, err := netlink.SocketDiagTCPInfo(unix.AF_INET)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range all {
		if c := r.InetDiagMsg.ID.Cookie; uint64(c[0])|uint64(c[1])<<32 == s.Cookie {
			return r.TCPInfo.Bytes_received
		}
	}
	t.Fatalf("no socket %v", s)
	return 0
}
