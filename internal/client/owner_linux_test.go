// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// echoesForOthers is echoes with a socket of another user.
func echoesForOthers(t *testing.T, addr string) bool {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Setfsuid(12345) // owns the new sockets of this thread
	c, err := net.Dial("tcp", addr)
	_ = unix.Setfsuid(0)
	if err != nil { // the reset can come that early
		return false
	}
	defer c.Close()
	return getsEcho(t, c)
}

func TestTunnelServesOnlyItsUser(t *testing.T) {
	kit.Need(t, kit.OtherUsers)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	for _, allow := range []bool{false, true} {
		tunnel, log := openTunnel(t, a)
		tunnel.AllowOtherUsers = allow
		addr, _, _ := serveTunnel(t, tunnel)
		if others, own := echoesForOthers(t, addr), echoes(t, addr); others != allow || !own {
			t.Errorf("others allowed: %t, served: %t; the user is served: %t", allow, others, own)
		}
		if strings.Contains(log.String(), "uid 12345") == allow {
			t.Errorf("others allowed: %t; the log says %q", allow, log)
		}
	}
}

func TestUpServesOnlyItsUser(t *testing.T) {
	kit.Need(t, kit.OtherUsers)
	a, _ := newFakeAgent(t, "127.0.0.1:0")
	agent := signedIn(t, a)
	for _, step := range []struct {
		name              string
		old, others, open bool
	}{
		{name: "a new port"},
		{name: "with the flag", others: true, open: true},
		{name: "without the flag again"},
		{name: "a port of an older version", old: true},
	} {
		if step.old {
			stored := fmt.Sprintf(`{"%s/db": %d}`, agent.Address, peers.FreePort(t))
			if err := os.WriteFile(filepath.Join(agent.Store.home, portsFile), []byte(stored), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		u := startUpFor(t, agent, step.others)
		others, own := echoesForOthers(t, u.Services["db"]), echoes(t, u.Services["db"])
		if others != step.open || !own || (len(u.Private) == 0) != step.open {
			t.Errorf("%s: serves others: %t, the user: %t; %+v", step.name, others, own, u.Up)
		}
		if err := StopUp(t.Context(), u.home); err != nil {
			t.Fatal(err)
		}
		<-u.result
	}
}

// The client has an IPv6 socket, also for an IPv4 address, as in Java.
func TestOwnersOfOpenSockets(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			kit.Unavailable(t, err)
		}
		defer l.Close()
		to := l.Addr().(*net.TCPAddr).AddrPort()
		fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			kit.Unavailable(t, err)
		}
		if err := unix.Connect(fd, &unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())}); err != nil {
			t.Fatal(err)
		}
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		check := func(what string, from netip.AddrPort, found bool) {
			for i, find := range []func(_, _ netip.AddrPort) (uint32, error){ownerIfOpen, ownerByProc} {
				if uid, err := find(from, to); (err == nil) != found || found && int(uid) != os.Geteuid() {
					t.Errorf("%s at %s, method %d: uid %d, %v", what, from, i, uid, err)
				}
			}
		}
		from := c.RemoteAddr().(*net.TCPAddr).AddrPort()
		check("an open socket", from, true)
		check("a plain socket", dial(t, to.String()).LocalAddr().(*net.TCPAddr).AddrPort(), true)
		_ = unix.Close(fd)
		check("a closed socket", from, false)
		check("a listener", to, false)
	}
}

func ownerIfOpen(from, to netip.AddrPort) (uint32, error) {
	peer, err := ownerByDiag(from, to)
	if peer.closed {
		return 0, errNoSocket
	}
	return peer.uid, err
}

// The connections are accepted only after their programs have closed them.
func TestClosedSocketKeepsItsOwner(t *testing.T) {
	kit.Need(t, kit.OtherUsers, kit.SocketFilter)
	l, err := listenLocal(0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	holdClosedSockets(l)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for uid, served := range map[int]bool{0: reportsClosedOwners(), 12345: false} {
		_ = unix.Setfsuid(uid)
		program := dial(t, l.Addr().String())
		_ = unix.Setfsuid(0)
		_, _ = program.Write([]byte("hello"))
		_ = program.Close()
		time.Sleep(100 * time.Millisecond) // a busy computer: longer than a delayed acknowledgement
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := ownerCheck(t.Context(), c, dbWithPasswords, true)(); (err == nil) != served {
			t.Errorf("uid %d: %v", uid, err)
		}
		_ = c.SetDeadline(time.Now().Add(kit.Patience))
		if got, err := io.ReadAll(c); string(got) != "hello" || err != nil {
			t.Errorf("uid %d: read %q, %v", uid, got, err)
		}
	}
}

func TestSocketWithoutAnOwnerIsNotRoots(t *testing.T) {
	for _, state := range []uint8{unix.BPF_TCP_FIN_WAIT2, unix.BPF_TCP_TIME_WAIT} {
		if uid, err := ownerOfClosed(&diagAnswer{State: state}, nil); err == nil {
			t.Errorf("state %d: uid %d", state, uid)
		}
	}
}

func TestCgroupOfALogin(t *testing.T) {
	own, other := t.TempDir(), t.TempDir()
	scope := filepath.Join(own, "session-1.scope")
	var stat unix.Stat_t
	if err := errors.Join(os.Mkdir(scope, 0o700), unix.Stat(scope, &stat)); err != nil {
		t.Fatal(err)
	}
	attributes, _ := binary.Append(nil, binary.NativeEndian, []uint16{5, 8, 0, 0, 12, 21})
	id := cgroupOf(binary.NativeEndian.AppendUint64(attributes, stat.Ino))
	if !hasCgroup(own, id) || hasCgroup(other, id) || hasCgroup(own, cgroupOf(attributes)) {
		t.Errorf("cgroup %d, inode %d", id, stat.Ino)
	}
}

// Connections of closed programs take turns, but skip a queue that is too long.
func TestPaceOfClosedConnectionsIsBounded(t *testing.T) {
	if !reportsClosedOwners() {
		t.Skip("this kernel does not report the user of a closed socket")
	}
	defer func(old *rate.Limiter) { closedPace = old }(closedPace)
	closedPace = rate.NewLimiter(rate.Every(time.Hour), 1)
	l, err := listenLocal(0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	holdClosedSockets(l)
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(kit.Patience, cancel).Stop() // a deadline would bound the wait, too
	for range 2 {
		sendAndClose(t, l.Addr().String(), []byte("hello"))
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		check := ownerCheck(ctx, c, dbWithPasswords, true)
		if err := check(); err != nil || ctx.Err() != nil || closedPace.Tokens() >= 1 {
			t.Fatalf("check: %v; wait: %v; %f turns are left", err, ctx.Err(), closedPace.Tokens())
		}
	}
}
