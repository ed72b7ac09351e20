// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
)

// On loopback, the answer always comes before the socket is closed.
func TestARepeatedResetOpensNoConnection(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(address, func(t *testing.T) {
			listener, err := net.Listen("tcp", address)
			if err != nil {
				kit.Unavailable(t, err)
			}
			defer listener.Close()

			server := addrPortOf(listener.Addr())
			ends := farEnds{local: netip.AddrPortFrom(server.Addr(), 0), server: server}
			if err := ends.sendSYN(); err != unix.EINPROGRESS {
				t.Fatal(err)
			}

			client, err := net.Dial("tcp", server.String())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			first, err := listener.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer first.Close()
			if first.RemoteAddr().String() != client.LocalAddr().String() {
				t.Error("the server has got a connection")
			}
		})
	}
}

// After a local kill or a sweep, the HTTP server can close an upstream before any read has got the error.
func TestADestroyedUpstreamIsNoticedWithoutARead(t *testing.T) {
	for _, destroyed := range []bool{false, true} {
		conn, err := net.Dial("tcp", listenTCP(t, "127.0.0.1:0").Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		tcp := conn.(*net.TCPConn)
		up := &upstreamConn{Conn: tcp, tcp: tcp, sockets: new(socketSet), closed: func(*delivery) {}}

		if destroyed {
			_ = useSockets(func(fd int) error { disconnect(fd); return nil }, tcp)
		}
		up.Close()

		if up.wasDestroyed() != destroyed {
			t.Errorf("destroyed: %v; noticed: %v", destroyed, up.wasDestroyed())
		}
	}
}
