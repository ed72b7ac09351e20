// SPDX-License-Identifier: Apache-2.0

//go:build linux

package demo

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
)

// A node that runs has its cluster's port only for UDP.
func TestFreePortsAreFreeForUDP(t *testing.T) {
	taken := ""
	for port := firstPort; port <= lastPort && taken == ""; port++ {
		if udp, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			defer udp.Close()
			taken = udp.LocalAddr().String()
		}
	}

	addrs, err := freePorts(3)
	if err != nil || slices.Contains(addrs, taken) {
		t.Fatalf("%s is taken: %v, %v", taken, addrs, err)
	}
}

// Until an agent binds its ports, neither the kernel nor another demo may give them away.
func TestFreePortsStayFree(t *testing.T) {
	const firstOfKernel = 32768 // the default of net.ipv4.ip_local_port_range

	var seen []string
	for range 2 {
		addrs, err := freePorts(3)
		if err != nil {
			t.Fatal(err)
		}

		for _, addr := range addrs {
			if slices.Contains(seen, addr) || netip.MustParseAddrPort(addr).Port() >= firstOfKernel {
				t.Errorf("got %s after %v", addr, seen)
			}
			seen = append(seen, addr)
		}
	}
}
