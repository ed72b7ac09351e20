// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
)

// droppingGate drops the first reset to a server, as the gate does behind IPsec. A filter at the server plays that.
type droppingGate struct {
	*fakes
	server syscall.RawConn
}

func (g *droppingGate) Register(record *session.Connection, client, upstream *net.TCPConn) (
	func(session.Reason, error), error) {
	record.SetSockets(session.Socket{}, session.Socket{Tuple: session.Tuple{Local: addrPortOf(upstream.LocalAddr())}})
	record.HoldUpstream = func(int) error {
		_ = g.server.Control(func(fd uintptr) { // the test notices a failure
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
		})
		return unix.ECOMM
	}
	return g.fakes.Register(record, client, upstream)
}

func (g *droppingGate) shut(t *testing.T, server *net.TCPConn) {
	t.Helper()
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	raw, err := server.SyscallConn()
	if err == nil {
		g.server = raw
		_ = raw.Control(func(fd uintptr) { // the socket is open
			err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// sharePort opens a connection to another peer from a port that is in use, as happens on a busy host.
func sharePort(t *testing.T, local netip.AddrPort) {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if _, err := unix.GetsockoptInt(fd, unix.SOL_IP, unix.IP_LOCAL_PORT_RANGE); err != nil {
		t.Log("this kernel cannot connect from a shared port")
		return
	}
	other := listenTCP(t, "127.0.0.1:0")
	t.Cleanup(func() { other.Close() })
	conn, err := dialFrom(local, addrPortOf(other.Addr()))
	if err != nil || addrPortOf(conn.LocalAddr()) != local {
		t.Fatalf("no second connection from %v: %v", local, err)
	}
	t.Cleanup(func() { conn.Close() })
}

func TestLostResetIsRepeated(t *testing.T) {
	kit.Need(t, kit.SocketFilter)
	for name, version := range tlsVersions {
		t.Run(name, func(t *testing.T) {
			noLeaks(t)
			l, gate := listenTCP(t, "127.0.0.1:0"), new(droppingGate)
			defer l.Close()
			_ = l.SetDeadline(time.Now().Add(patience))
			accept := func() *net.TCPConn {
				server, err := l.AcceptTCP()
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { server.Close() })
				_ = errors.Join(server.SetKeepAlive(false), server.SetDeadline(time.Now().Add(patience)))
				return server
			}
			r := newRig(t, func(r *rig, c *Config) {
				gate.fakes, c.Gate = r.fakes, gate
				c.Services = []Service{{Name: "db", TLS12: true, Listen: []string{r.addr("db")},
					Upstream: Upstream{Address: l.Addr().String()}}}
			})
			client, server := r.dialVersion("db", version), accept()
			exchange(t, client, "upload", "")
			exchange(t, server, "", "upload")

			sharePort(t, addrPortOf(server.RemoteAddr()))
			gate.shut(t, server)
			_, relayed, _ := r.events()
			relayed[0].Connection.Relay.Abort()
			if _, err := server.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Fatalf("the server reads %v, want a reset", err)
			}
			if payload, err := io.ReadAll(accept()); len(payload) > 0 || err != nil {
				t.Errorf("the second connection has %q, %v", payload, err)
			}
		})
	}
}

// The kernel ignores a range outside of ip_local_port_range, which can change while a connection is open.
func TestDialFromUsesNoOtherPort(t *testing.T) {
	server := listenTCP(t, "127.0.0.1:0")
	defer server.Close()
	var taken net.Listener
	for port := 1100; taken == nil && port < 1200; port++ {
		taken, _ = net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	}
	if taken == nil {
		t.Fatal("no free port")
	}
	defer taken.Close()
	if conn, err := dialFrom(addrPortOf(taken.Addr()), addrPortOf(server.Addr())); err == nil {
		t.Errorf("it connects from %v instead of %v", conn.LocalAddr(), taken.Addr())
		conn.Close()
	}
}

// connect chooses no port that a socket has bound, even at another address.
func TestDialFromAPortThatIsBoundElsewhere(t *testing.T) {
	server := listenTCP(t, "127.0.0.1:0")
	defer server.Close()
	other := listenTCP(t, "127.0.0.2:0")
	defer other.Close()
	local := netip.AddrPortFrom(netip.MustParseAddr("127.83.0.3"), addrPortOf(other.Addr()).Port()) // no other test's
	conn, err := dialFrom(local, addrPortOf(server.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := addrPortOf(conn.LocalAddr()); got != local {
		t.Errorf("it connects from %v instead of %v", got, local)
	}
	_ = conn.(*net.TCPConn).SetLinger(0) // no TIME_WAIT keeps the port from a later run
}
