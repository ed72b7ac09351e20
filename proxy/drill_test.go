// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"net"
	"net/netip"
	"testing"

	"github.com/curfew-proxy/curfew/internal/session"
)

// No rule applies to the connection of a drill, so a user's session must not get one.
func TestServeDrillRefusesTheSessionOfAUser(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	user := session.Session{Method: session.MethodBrowser}
	if err := new(Proxy).ServeDrill(client.(*net.TCPConn), user, netip.AddrPort{}); err == nil {
		t.Error("it was served")
	}
	if _, err := client.Write([]byte{1}); !errors.Is(err, net.ErrClosed) {
		t.Errorf("its connection is open: %v", err)
	}
}
