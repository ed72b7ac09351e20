// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"crypto/tls"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/demo/network"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The end of the test closes each connection that this file opens. A failed TCP connection fails the test, because a
// closed port doesn't show that an agent refused the user.

// Dial opens a TCP connection from the test's host. Reads and writes must finish within Timeout.
func Dial(t testing.TB, addr string) *net.TCPConn {
	t.Helper()

	conn := dialFrom(t, nil, addr)
	_ = conn.SetDeadline(time.Now().Add(Timeout)) // it is open
	return conn
}

// Dial opens a TCP connection from the laptop's host. It has no deadline.
func (l *Laptop) Dial(t testing.TB, addr string) *net.TCPConn {
	t.Helper()
	return dialFrom(t, l.Host, addr)
}

// Dial completes a handshake for a service at the gateway, from the agent's host. The connection has no deadline.
// In TLS 1.3, a refusal only shows at the first read.
func (a *Agent) Dial(t testing.TB, user Credentials, service string, alpn ...string) *tls.Conn {
	t.Helper()

	conn := tls.Client(dialFrom(t, a.host, a.Gateway), user.TLS(t, service, alpn...))
	_ = conn.SetDeadline(time.Now().Add(Timeout)) // the handshake fails, too
	kit.Check(t, conn.Handshake())
	_ = conn.SetDeadline(time.Time{}) // the next read or write fails, too
	return conn
}

// TryConnect connects to an echo service at the gateway, from the agent's host, and returns the result of probe.Echo.
// Judge an error with probe.IsEnd.
func (a *Agent) TryConnect(t testing.TB, user Credentials, service string, alpn ...string) (*tls.Conn, error) {
	t.Helper()

	conn := tls.Client(dialFrom(t, a.host, a.Gateway), user.TLS(t, service, alpn...))
	return conn, probe.Echo(conn)
}

// Connect is TryConnect for a connection that must work.
func (a *Agent) Connect(t testing.TB, user Credentials, service string, alpn ...string) *tls.Conn {
	t.Helper()
	return kit.Must(a.TryConnect(t, user, service, alpn...))(t)
}

// ServiceAddr returns the address of the echo service that each node of a Cluster has.
func (n *Node) ServiceAddr() string { return fmt.Sprintf("%s:%d", n.Addr, ServicePort) }

// TryEcho is TryConnect for the service at ServiceAddr.
func (n *Node) TryEcho(t testing.TB, user Credentials) (*tls.Conn, error) {
	t.Helper()

	conn := tls.Client(dialFrom(t, n.Host, n.ServiceAddr()), user.TLS(t, ""))
	return conn, probe.Echo(conn)
}

// Echo is TryEcho for a connection that must work.
func (n *Node) Echo(t testing.TB, user Credentials) *tls.Conn {
	t.Helper()
	return kit.Must(n.TryEcho(t, user))(t)
}

// dialFrom connects from a host, or from that of the test if it is nil.
func dialFrom(t testing.TB, host *network.Host, addr string) (conn *net.TCPConn) {
	t.Helper()

	if host == nil {
		conn = kit.Must(net.DialTimeout("tcp", addr, Timeout))(t).(*net.TCPConn)
	} else {
		conn = kit.Must(host.Dial("", addr, Timeout))(t)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}
