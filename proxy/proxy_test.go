// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// echoRig has one service "db" that echoes, on its own port and on the gateway.
func echoRig(t testing.TB, change func(*rig, *Config)) *rig {
	return newRig(t, func(r *rig, c *Config) {
		c.Services = []Service{{
			Name: "db", Listen: []string{r.addr("db")},
			Upstream: Upstream{Address: upstream(t, echo)},
		}}
		c.Gateway = []string{r.addr("gateway")}
		if change != nil {
			change(r, c)
		}
	})
}

func TestConnectionFields(t *testing.T) {
	r := echoRig(t, func(_ *rig, c *Config) { c.Services[0].MaxDuration = time.Hour })
	c := r.dial("db")
	probe.MustWork(t, c)
	_, relayed, _ := r.events()
	if len(relayed) != 1 {
		t.Fatalf("relayed %+v", relayed)
	}
	got := relayed[0].Connection
	if got.ID == 0 || got.Session() != r.sess.ID || got.Service != "db" || got.Source.String() != c.LocalAddr().String() ||
		got.Opened.IsZero() || got.Relay == nil {
		t.Errorf("%+v", got)
	}
	if left := got.Deadline.Sub(r.Boot()); left <= 0 || left > time.Hour {
		t.Errorf("the service's limit is in %v", left)
	}
	if a := &got.Activity; a.BytesFromClient.Load() != 1 || a.BytesFromUpstream.Load() != 1 || a.Pending() {
		t.Errorf("activity: %d up, %d down, pending %v", a.BytesFromClient.Load(), a.BytesFromUpstream.Load(), a.Pending())
	}
}

// TestGateway checks that the server name selects the service, and that all other connections go to
// the API.
func TestGateway(t *testing.T) {
	noLeaks(t)
	api := make(chan *tls.Conn, 1)
	r := echoRig(t, func(r *rig, _ *Config) { r.agent.API = func(conn *tls.Conn) { api <- conn } })
	for _, test := range []struct {
		name string
		alpn []string
		api  bool
	}{
		{"db", nil, false},
		{"DB.Example.com", []string{alpnCurfew}, false},
		{"db.example.com", nil, false},
		{"", nil, true},
		{"example.com", []string{alpnHTTP}, true},
		{"example.com", []string{"h2", alpnHTTP}, true},
	} {
		config := r.tlsConfig(r.client)
		config.ServerName, config.NextProtos = test.name, test.alpn
		conn, err := tls.Dial("tcp", r.addrs["gateway"], config)
		if err != nil {
			t.Fatalf("%+v: %v", test, err)
		}
		if test.api {
			their := <-api
			if err := their.Handshake(); err != nil || len(their.ConnectionState().PeerCertificates) != 1 {
				t.Errorf("%+v: the API sees %v, %d certificates", test, err, len(their.ConnectionState().PeerCertificates))
			}
			go func() { _, _ = io.Copy(their, their); their.Close() }()
		}
		probe.MustWork(t, conn)
		conn.Close()
	}
}

// TestUpdate moves, adds and removes listeners. Live connections stay.
func TestUpdate(t *testing.T) {
	kit.Need(t, kit.IPv6)
	noLeaks(t)
	r := echoRig(t, nil)
	c := r.dial("db")
	probe.MustWork(t, c)
	hello := upstream(t, func(c *net.TCPConn) { _, _ = c.Write([]byte("hello")) })
	other := Service{Name: "other", Listen: []string{r.addrs["db"]}, Upstream: Upstream{Address: hello}}
	if err := r.proxy.Update([]Service{other}); err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(r.dial("db")); err != nil || string(b) != "hello" {
		t.Fatalf("the address went to another service: %q, %v", b, err)
	}
	probe.MustWork(t, c)

	bad := other
	bad.Name, bad.Listen = "bad", []string{"192.0.2.1:1"}
	if err := r.proxy.Update([]Service{other, bad}); err == nil {
		t.Fatal("an address that cannot be had was accepted")
	}
	if b, err := io.ReadAll(r.dial("db")); err != nil || string(b) != "hello" {
		t.Fatalf("a failed update changed something: %q, %v", b, err)
	}

	other.Listen = []string{"127.0.0.1:0", "[::1]:0"}
	if err := r.proxy.Update([]Service{other}); err != nil {
		t.Fatal(err)
	}
	if c, err := net.Dial("tcp", r.addrs["db"]); err == nil {
		c.Close()
		t.Fatal("the old address still listens")
	}
	for addr, real := range r.proxy.Addrs() {
		r.addrs[addr] = real.String()
	}
	for _, addr := range other.Listen {
		if b, err := io.ReadAll(r.dial(addr)); err != nil || string(b) != "hello" {
			t.Fatalf("%s: %q, %v", addr, b, err)
		}
	}
	probe.MustWork(t, c)
	if err := r.proxy.Health(); err != nil {
		t.Error(err)
	}
}

// TestDrain checks that a proxy that winds down keeps its connections until they end, and then accepts no more.
func TestDrain(t *testing.T) {
	noLeaks(t)
	r := echoRig(t, nil)
	c := r.dial("db")
	probe.MustWork(t, c)
	done := make(chan error, 1)
	go func() { done <- r.proxy.WindDown(t.Context()) }()
	probe.MustWork(t, c)
	c.Close()
	if err := <-done; err != nil || r.proxy.Health() == nil {
		t.Fatalf("WindDown: %v; health: %v", err, r.proxy.Health())
	}
	if _, err := net.Dial("tcp", r.addrs["db"]); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a new connection: %v", err)
	}
	r.wantRelease(1, session.ReasonClientClosed)

	r = echoRig(t, nil)
	probe.MustWork(t, r.dial("db"))
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if err := r.proxy.WindDown(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("WindDown with a live connection: %v", err)
	}
}

func TestRunEndsConnections(t *testing.T) {
	noLeaks(t)
	f := newFakes()
	var c *tls.Conn
	t.Run("run", func(t *testing.T) {
		r := echoRig(t, func(r *rig, c *Config) {
			f.byKey = r.byKey
			c.Sessions, c.Gate, c.Observer = f, f, f
		})
		var err error
		if c, err = tls.Dial("tcp", r.addrs["db"], r.tlsConfig(r.client)); err != nil {
			t.Fatal(err)
		}
		probe.MustWork(t, c)
	})
	defer c.Close()
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client sees %v", err)
	}
	_, _, rel := f.events()
	if len(rel) != 1 || rel[0].reason != session.ReasonDrain {
		t.Errorf("released %+v", rel)
	}
}

// TestAbort ends connections from user space at various times. Both ends must see a reset.
func TestAbort(t *testing.T) {
	eachWay(t, func(t *testing.T, w way) {
		seen := make(chan error, 1)
		r := w.rig(t, func(c halfCloser) {
			var err error
			for b := make([]byte, 1); err == nil; _, err = c.Read(b) {
				_, _ = c.Write([]byte("x"))
			}
			seen <- err
		})
		c := w.open(r)
		if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		_, relayed, _ := r.events()
		for range 3 {
			go relayed[0].Connection.Relay.Abort()
		}
		if _, err := io.Copy(io.Discard, c); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the client sees %v", err)
		}
		if err := <-seen; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the upstream sees %v", err)
		}
		r.wantRelease(1, session.ReasonDestroyed)
	})
}

// TestDestroyed checks the reason of a connection whose socket the kernel has destroyed, for each
// leg.
func TestDestroyed(t *testing.T) {
	kit.Need(t, kit.SocketDestroy)
	for _, leg := range []string{"client", "upstream"} {
		t.Run(leg, func(t *testing.T) {
			eachWay(t, func(t *testing.T, w way) {
				r := w.rig(t, func(c halfCloser) { _, _ = io.Copy(struct{ io.Writer }{c}, struct{ io.Reader }{c}) })
				c := w.open(r)
				probe.MustWork(t, c)
				_, relayed, _ := r.events()
				victim := r.lastSocket(clientEnd)
				if leg == "upstream" {
					victim = r.lastSocket(upstreamEnd)
				}
				destroy(t, victim)
				probe.MustEnd(t, c)
				rel := r.wantRelease(1, session.ReasonDestroyed)
				if !errors.Is(rel.err, syscall.ECONNABORTED) {
					t.Errorf("the error is %v", rel.err)
				}
				if rel.conn != relayed[0].Connection {
					t.Error("released another connection")
				}
			})
		})
	}
}

// destroy makes the kernel destroy a socket of this process.
func destroy(t *testing.T, c *net.TCPConn) {
	t.Helper()
	if err := netlink.SocketDestroy(c.LocalAddr(), c.RemoteAddr()); err != nil {
		t.Fatal(err)
	}
}

func TestServiceLimitReason(t *testing.T) {
	kit.Need(t, kit.SocketDestroy)
	r := echoRig(t, func(_ *rig, c *Config) { c.Services[0].MaxDuration = time.Millisecond })
	probe.MustWork(t, r.dial("db"))
	_, relayed, _ := r.events()
	kit.Eventually(t, "the limit", func() bool { return r.Boot() >= relayed[0].Connection.Deadline })
	destroy(t, r.lastSocket(clientEnd))
	r.wantRelease(1, session.ReasonServiceLimit)
}

func TestMaxConnections(t *testing.T) {
	r := echoRig(t, func(_ *rig, c *Config) { c.Services[0].MaxConnections = 1 })
	first := r.dial("db")
	probe.MustWork(t, first)
	second := r.dial("db")
	probe.MustEnd(t, second)
	second.Close()
	refused, _, _ := r.events()
	if len(refused) != 1 || refused[0].Reason != session.ReasonTooMany || refused[0].Session == nil {
		t.Fatalf("%+v", refused)
	}
	first.Close()
	r.wantRelease(1, session.ReasonClientClosed)
	kit.Eventually(t, "room again", func() bool { return r.proxy.live.len() == 0 })
	probe.MustWork(t, r.dial("db"))
}

func TestPlainListener(t *testing.T) {
	r := echoRig(t, func(r *rig, c *Config) {
		c.Services[0].ListenPlain = []string{r.addr("plain")}
		r.byAddr[netip.MustParseAddr("127.0.0.1")] = r.sess
	})
	c, err := net.Dial("tcp", r.addrs["plain"])
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	probe.MustWork(t, c)
	if _, relayed, _ := r.events(); len(relayed) != 1 || !relayed[0].Plain || relayed[0].Session.ID != r.sess.ID {
		t.Fatalf("%+v", relayed)
	}
}

// TestOutOfDescriptors checks that a listener reports EMFILE, and accepts connections again later.
func TestOutOfDescriptors(t *testing.T) {
	r := echoRig(t, nil)
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	addr := netip.MustParseAddrPort(r.addrs["db"])
	low := unix.Rlimit{Cur: 3, Max: old.Max} // any higher number can become free: earlier tests still close sockets
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &low); err != nil {
		t.Fatal(err)
	}
	defer unix.Setrlimit(unix.RLIMIT_NOFILE, &old)
	if err := unix.Connect(fd, &unix.SockaddrInet4{Addr: addr.Addr().As4(), Port: int(addr.Port())}); err != nil {
		t.Fatal(err)
	}
	kit.Eventually(t, "unhealthy", func() bool { return errors.Is(r.proxy.Health(), syscall.EMFILE) })
	r.proxy.Probe() // the process is alive all the same: it must not be killed for this
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
	kit.Eventually(t, "healthy again", func() bool { return r.proxy.Health() == nil })
	probe.MustWork(t, r.dial("db"))
}
