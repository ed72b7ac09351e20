// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/netfault"
)

// nearIP is spared by LongLine.
var nearIP = netip.AddrFrom4([4]byte{127, 0, 0, 99})

// LongLine is the worst line that Curfew is made for, if its round trip is 300 ms. It spares the servers at the near
// addresses, which have ports.
func LongLine(roundTrip time.Duration, near ...string) netfault.Distance {
	isNear := func(a netip.AddrPort) bool { return a.Addr() == nearIP || slices.Contains(near, a.String()) }
	between := func(from, to netip.AddrPort) netfault.Path {
		if isNear(from) || isNear(to) {
			return netfault.Path{}
		}
		return netfault.Path{RoundTrip: roundTrip, Jitter: roundTrip / 20, Loss: 0.01, BitsPerSecond: 1e6}
	}
	return netfault.Distance{Between: between, MTU: 1280, Seed: Seed()}
}

// LengthenLoopback puts the line of the flag -line between all programs of a host; nil is that of the test. It is for
// suites whose users and servers share a host with the agent.
func LengthenLoopback(t testing.TB, host *network.Host, near ...string) {
	t.Helper()
	if RoundTrip() == 0 {
		return
	}

	kit.Check(t, onHost(host, func() error { return LongLine(RoundTrip(), near...).Lengthen(t, "lo") }))
}

// DialNear connects to a loopback address without that line. A judge needs to see the present state of a server.
func DialNear(address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: nearIP.AsSlice()}}
	return dialer.Dial("tcp", address)
}
