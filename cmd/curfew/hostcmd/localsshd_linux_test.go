// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"net"
	"net/netip"
	"testing"
)

func TestListOfExemptions(t *testing.T) {
	for list, want := range map[string]bool{
		"none": false, "::1,::ffff:127.0.0.1": false, "127.0.0.0/8,!127.0.0.1": false,
		"127.0.0.1": true, "::1,127.0.0.0/8": true, "127.*": true,
	} {
		if isListed(netip.MustParseAddr("127.0.0.1"), list) != want {
			t.Errorf("%s: want %t", list, want)
		}
	}
}

func TestAnotherListenerIsNotRun(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	at := l.Addr().(*net.TCPAddr).AddrPort()
	if socket, err := listeningAt(at.Addr(), at.Port()); socket == "" {
		t.Errorf("the listener was not found: %v", err)
	}
	if process, _, err := findListener(at); err == nil {
		t.Errorf("it takes %s for sshd", process)
	}
}
