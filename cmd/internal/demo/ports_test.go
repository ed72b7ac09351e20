// SPDX-License-Identifier: Apache-2.0

//go:build linux

package demo

import (
	"net"
	"testing"
)

// A node that runs has its cluster's port only for UDP. The next node must not get the same one.
func TestFreePortsAreFreeForUDP(t *testing.T) {
	taken := map[string]bool{}
	for range 50 {
		udp, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer udp.Close()
		taken[udp.LocalAddr().String()] = true
	}

	for range 3000 {
		addrs, err := freePorts(1)
		if err != nil || taken[addrs[0]] {
			t.Fatalf("%v, %v", addrs, err)
		}
	}
}
