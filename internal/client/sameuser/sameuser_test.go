// SPDX-License-Identifier: Apache-2.0

package sameuser

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/curfew-proxy/curfew/test/kit"
)

// These tests use lsof. test/kit/scripts/laptop.sh also runs them on macOS and Windows.

func listen(t *testing.T, ip string) *net.TCPListener {
	t.Helper()
	needList(t)

	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(ip)})
	if err != nil && ip == "::1" {
		kit.Unavailable(t, "this computer has no IPv6")
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func accept(t *testing.T, l *net.TCPListener) *net.TCPConn {
	t.Helper()
	conn, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func connect(t *testing.T, l *net.TCPListener) (program, accepted *net.TCPConn) {
	t.Helper()
	program, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	return program, accept(t, l)
}

func expect(t *testing.T, conn *net.TCPConn, want error) {
	t.Helper()
	if err := NewChecker().Begin(conn, nil)(); !errors.Is(err, want) {
		t.Errorf("the check of %s: %v, want %v", conn.RemoteAddr(), err, want)
	}
}

func TestOwnConnectionPassesAlsoAfterAHalfClose(t *testing.T) {
	for _, ip := range []string{"127.0.0.1", "::1"} {
		t.Run(ip, func(t *testing.T) {
			program, accepted := connect(t, listen(t, ip))
			if ip == "::1" {
				needIPv6Owner(t, accepted)
			}
			expect(t, accepted, nil)

			_ = program.CloseWrite()
			expect(t, accepted, nil)
		})
	}
}

// Java connects to IPv4 addresses with IPv6 sockets.
func TestDualStackSocketPasses(t *testing.T) {
	l := listen(t, "127.0.0.1")
	fd, err := syscall.Socket(syscall.AF_INET6, syscall.SOCK_STREAM, 0)
	if err != nil {
		kit.Unavailable(t, "this computer has no IPv6")
	}
	defer syscall.Close(fd)

	to := l.Addr().(*net.TCPAddr).AddrPort()
	_ = syscall.SetsockoptInt(fd, syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY, 0) // otherwise Connect fails
	if err := syscall.Connect(fd, &syscall.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())}); err != nil {
		t.Fatal(err)
	}

	accepted := accept(t, l)
	needIPv6Owner(t, accepted)
	expect(t, accepted, nil)
}

func TestPoolAboveTheLimitPasses(t *testing.T) {
	l := listen(t, "127.0.0.1")
	pool := make([]*net.TCPConn, 20)
	for i := range pool {
		_, pool[i] = connect(t, l)
	}

	c := NewChecker()
	c.waiting = make(chan struct{}, len(pool)/2)

	var checking sync.WaitGroup
	for _, conn := range pool {
		result := c.Begin(conn, nil)
		checking.Go(func() {
			if err := result(); err != nil {
				t.Error(err)
			}
		})
	}
	checking.Wait()
}

func TestResetConnectionIsGone(t *testing.T) {
	program, accepted := connect(t, listen(t, "127.0.0.1"))
	_ = program.SetLinger(0)
	program.Close()
	expect(t, accepted, ErrGone)
}

func TestLateChecksShareTheNextList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lists atomic.Int32
		finish := make(chan struct{})
		c := NewChecker()
		c.list = func() (sockets, error) {
			lists.Add(1)
			<-finish
			return nil, nil
		}

		go c.nextList()()
		synctest.Wait()
		second := c.nextList()
		third := c.nextList()
		close(finish)

		_, _ = second()
		_, _ = third()
		if lists.Load() != 2 {
			t.Errorf("%d lists, want one for the first check and one for the others", lists.Load())
		}
	})
}

func TestWildcardPortsHasOnlyListenersOnAllAddresses(t *testing.T) {
	needList(t)

	want := map[int]bool{}
	for _, ip := range []string{"0.0.0.0", "127.0.0.1"} {
		for _, network := range []string{"tcp4", "tcp"} { // for 0.0.0.0, the second makes an IPv6 socket
			l, err := net.Listen(network, ip+":0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			want[l.Addr().(*net.TCPAddr).Port] = ip == "0.0.0.0"
		}
	}

	got, err := WildcardPorts()
	for port, isWildcard := range want {
		if err != nil || got[port] != isWildcard {
			t.Errorf("port %d: %t, %v", port, got[port], err)
		}
	}
}
