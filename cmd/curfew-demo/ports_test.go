// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"net"
	"net/netip"
	"slices"
	"testing"
)

// A node that runs has its cluster's port only for UDP.
func TestAPortMustBeFreeForUDP(t *testing.T) {
	addrs, err := freePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	udp, err := net.ListenPacket("udp", addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()

	if tryToListen(addrs[0]) == nil {
		t.Error("the port counts as free")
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
