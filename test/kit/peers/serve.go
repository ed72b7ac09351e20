// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"io"
	"net"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// Serve calls handle in a new goroutine for each connection from l, and then closes the connection. The end of the test closes l.
func Serve(t testing.TB, l net.Listener, handle func(net.Conn)) {
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				handle(c)
			}()
		}
	}()
}

// Echo returns the input of a connection until one end closes it.
func Echo(c net.Conn) { _, _ = io.Copy(c, c) }

// StartEcho starts an echo server on loopback and returns its address.
func StartEcho(t testing.TB) string { return StartServer(t, Echo) }

// StartServer is Serve on a free port of loopback, and returns the address.
func StartServer(t testing.TB, handle func(net.Conn)) string {
	t.Helper()
	l := kit.Must(net.Listen("tcp", "127.0.0.1:0"))(t)
	Serve(t, l, handle)
	return l.Addr().String()
}
