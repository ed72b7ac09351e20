// SPDX-License-Identifier: Apache-2.0

//go:build linux

package hostileproxy

import (
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/host/rundir"
	"github.com/curfew-proxy/curfew/agent/kill/reaper"
	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/fakemarks"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// The test process plays a compromised proxy process against the real server of the privileged process, with real
// sockets. The marks are fake, because their programs would see the whole host. test/hosts/vm has the real ones.

type reaperRig struct {
	*reaper.Client
	t      *testing.T
	kernel *fakemarks.Kernel
	sshd   *net.TCPListener
	socket string
	stop   func()
}

func newReaperRig(t *testing.T, admit func(*net.UnixConn) bool) *reaperRig {
	run, err := os.MkdirTemp("", "reaper") // the path of a socket must be short
	kit.Check(t, err)
	r := &reaperRig{Client: reaper.NewClient(run), t: t, kernel: fakemarks.New(), socket: reaper.SocketPath(run)}
	r.sshd = r.listen("127.0.0.1:0")

	l := kit.Must(rundir.ListenForChild("unix", r.socket, nobody, nobody))(t)
	keeper := reaper.NewKeeper(r.kernel, bpf.Now, slog.New(slog.NewTextHandler(t.Output(), nil)))
	keeper.Use(map[string]reaper.Service{"box": {Upstream: r.sshd.Addr().String()}})

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { keeper.Serve(ctx, l, admit) })
	running.Go(func() { _ = keeper.Run(ctx) })
	r.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(func() {
		r.stop()
		_ = os.RemoveAll(run)
	})
	return r
}

func anybody(*net.UnixConn) bool { return true }

func (r *reaperRig) listen(address string) *net.TCPListener {
	var config net.ListenConfig
	config.SetMultipathTCP(false)

	l := kit.Must(config.Listen(r.t.Context(), "tcp4", address))(r.t)
	r.t.Cleanup(func() { _ = l.Close() })
	return l.(*net.TCPListener)
}

func (r *reaperRig) connect(l *net.TCPListener) (client, server *net.TCPConn) {
	client, err := net.DialTCP("tcp4", nil, l.Addr().(*net.TCPAddr))
	if err == nil {
		server, err = l.AcceptTCP()
	}
	kit.Check(r.t, err)

	r.t.Cleanup(func() {
		_ = client.Close()
		_ = server.Close()
	})
	return client, server
}

func (r *reaperRig) cookieOf(conn *net.TCPConn) (cookie uint64) {
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { cookie, _ = unix.GetsockoptUint64(int(fd), unix.SOL_SOCKET, unix.SO_COOKIE) })
	}
	if err != nil || cookie == 0 {
		r.t.Fatal("no cookie: ", err)
	}
	return cookie
}

// login claims a connection as an honest proxy process does.
func (r *reaperRig) login() uint64 {
	client, _ := r.connect(r.sshd)
	login := kit.Must(r.Claim(r.t.Context(), "box", client, reaper.Record{}))(r.t)
	return login
}

func TestOnlyOwnConnectionsToTheUpstreamCanBeClaimed(t *testing.T) {
	r := newReaperRig(t, anybody)
	_, direct := r.connect(r.sshd)
	otherPort, _ := r.connect(r.listen("127.0.0.1:0"))
	_, port, _ := net.SplitHostPort(r.sshd.Addr().String())
	otherAddress, _ := r.connect(r.listen("127.0.0.2:" + port))

	reset, server := r.connect(r.sshd) // the kernel would answer with the listener
	_ = server.SetLinger(0)
	_ = server.Close()
	_, _ = reset.Read(make([]byte, 1))

	udp, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(r.sshd.Addr().(*net.TCPAddr).AddrPort()))
	kit.Check(t, err)
	defer udp.Close()

	for what, socket := range map[string]syscall.Conn{
		"no socket": nil, "a file": os.Stdin, "the listener": r.sshd, "sshd's end of a direct login": direct,
		"another port": otherPort, "another address": otherAddress, "a connection that has ended": reset, "UDP": udp,
	} {
		if _, err := r.Claim(t.Context(), "box", socket, reaper.Record{Login: r.cookieOf(direct)}); !probe.IsEnd(t, err) {
			t.Errorf("a claim for %s was accepted", what)
		}
	}

	own, ownServer := r.connect(r.sshd)
	if _, err := r.Claim(t.Context(), "other", own, reaper.Record{}); !probe.IsEnd(t, err) {
		t.Error("a claim for a service without the setting was accepted")
	}
	kit.Must(r.Claim(t.Context(), "box", own, reaper.Record{Login: r.cookieOf(direct)}))(t)

	claims, _ := r.kernel.Claims()
	if want := r.cookieOf(ownServer); len(claims) != 1 || claims[0].Socket.Cookie != want || claims[0].Login != want {
		t.Errorf("claims: %+v; want only that of socket %d", claims, want)
	}
}

func TestProxyCannotNameAProcess(t *testing.T) {
	r := newReaperRig(t, anybody)
	job := r.kernel.Start(r.login(), "job", fakemarks.Obeys)

	numbers := []uint64{0, uint64(job), uint64(os.Getpid()), 1<<64 - 1}
	for _, number := range numbers {
		kit.Check(t, r.Update(t.Context(), reaper.Record{Login: number, Deadline: 1}))
	}
	kit.Check(t, r.End(t.Context(), numbers, false))

	list, err := r.List(t.Context(), reaper.ListOptions{Await: numbers, Patience: kit.Patience})
	if err != nil || len(list) != 1 || list[0].Outcome != nil || !r.kernel.Runs(job) {
		t.Errorf("%+v, %v; the job runs: %v", list, err, r.kernel.Runs(job))
	}
}

func TestProxyCannotReviveALogin(t *testing.T) {
	r := newReaperRig(t, anybody)
	login := r.login()
	stuck := r.kernel.Start(login, "stuck", fakemarks.Stuck)
	_ = r.kernel.End(login, bpf.Now()) // as curfew kill --local does

	client, _ := r.connect(r.sshd)
	joined, err := r.Claim(t.Context(), "box", client, reaper.Record{Login: login})
	if err != nil || joined == login {
		t.Errorf("a connection has joined the ended login, or: %v", err)
	}

	kit.Check(t, r.End(t.Context(), []uint64{login}, true))
	kit.Eventually(t, "a signal", func() bool { return len(r.kernel.Signals(stuck)) > 0 })
	if got := r.kernel.Signals(stuck); got[0] != unix.SIGKILL {
		t.Errorf("the process got %v", got)
	}
}

func TestGarbageLeavesNoDescriptorInTheReaper(t *testing.T) {
	r := newReaperRig(t, anybody)
	reading, writing, err := os.Pipe()
	kit.Check(t, err)
	defer reading.Close()

	random := rand.NewChaCha8([32]byte{1})
	for i := range 100 {
		message := make([]byte, 3+2*i)
		_, _ = random.Read(message)
		copy(message, []byte{1, byte(i % 8)}) // the version, and a verb

		conn := kit.Must(net.DialUnix("unix", nil, &net.UnixAddr{Name: r.socket}))(t)
		fd := int(writing.Fd())
		_, _, _ = conn.WriteMsgUnix(message, unix.UnixRights(fd, fd, fd), nil) // the server may hang up
		_ = conn.Close()
	}
	r.login()

	_ = writing.Close()
	closed := make(chan error, 1)
	go func() {
		_, err := io.ReadAll(reading)
		closed <- err
	}()
	kit.Eventually(t, "the server to close all copies", func() bool { return len(closed) > 0 })
}

// Another agent on the host can have the same user.
func TestReaperServesOnlyItsChildren(t *testing.T) {
	r := newReaperRig(t, rundir.IsChild)
	conn := kit.Must(net.Dial("unix", r.socket))(t)
	defer conn.Close()

	_, _ = conn.Write(make([]byte, 200)) // a child would get an error as its answer
	if answer, _ := probe.ReadToEnd(t, conn); len(answer) > 0 {
		t.Errorf("a stranger got %q", answer)
	}
}

// Any user of the host can make such a socket, and pass it to the proxy process.
func TestClaimFromAnotherNamespaceIsRefused(t *testing.T) {
	r := newReaperRig(t, anybody)
	direct, _ := r.connect(r.sshd)

	var twin net.Conn
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			err = netlink.LinkSetUp(&netlink.Device{Name: "lo"})
		}
		if err == nil {
			r.listen(r.sshd.Addr().String())
			twin, err = (&net.Dialer{LocalAddr: direct.LocalAddr()}).Dial("tcp4", r.sshd.Addr().String())
		}
		done <- err
	}()
	kit.Check(t, <-done)
	defer twin.Close()

	if _, err := r.Claim(t.Context(), "box", twin.(*net.TCPConn), reaper.Record{}); !probe.IsEnd(t, err) {
		t.Error("a direct login was claimed")
	}
}

// The last close of a socket with SO_LINGER waits until its data is sent.
func TestLingeringSocketHoldsUpNoStop(t *testing.T) {
	r := newReaperRig(t, anybody)
	stuck, _ := r.connect(r.sshd)
	_ = stuck.SetLinger(3600)

	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: r.socket})
	kit.Check(t, err)
	defer conn.Close()

	raw, _ := stuck.SyscallConn()
	_ = raw.Control(func(fd uintptr) {
		for err == nil { // until its buffers are full
			_, err = unix.Write(int(fd), make([]byte, 1<<20))
		}
		_, _, err = conn.WriteMsgUnix([]byte{1}, unix.UnixRights(int(fd)), nil)
	})
	kit.Check(t, err)
	_ = stuck.Close()
	r.login() // so the server has accepted the first connection, too

	stopped := make(chan struct{}, 1)
	go func() {
		r.stop()
		stopped <- struct{}{}
	}()
	kit.Eventually(t, "the server to stop", func() bool { return len(stopped) > 0 })
}
