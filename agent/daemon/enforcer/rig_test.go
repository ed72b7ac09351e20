// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/test/kit"
)

var instances atomic.Int64

// rig is a supervisor with the test's proxy process, and a connection for orders to that process.
type rig struct {
	t        testing.TB
	instance string
	super    *Supervisor
	cancel   func()
	done     chan error
	orders   *os.File // the test's end
	in       *json.Decoder
}

func newConfig(t testing.TB, instance string, orders *os.File) Config {
	return Config{
		BPF:  bpf.Config{Instance: instance},
		Load: func() (Settings, error) { return testSettings("as at the start"), nil },
		UID:  65534, GID: 65534,
		Control: orders, Records: orders, Refresh: func(*Settings) []byte { return nil }, OnReload: func(ReloadResult) {},
		Log: quiet(t),
	}
}

// Count returns how many sockets had the outcome.
func (r Report) Count(o bpf.Outcome) int {
	n := 0
	for _, have := range r.Outcomes {
		if have == o {
			n++
		}
	}
	return n
}

// Complete reports whether no socket is left.
func (r Report) Complete() bool {
	return r.Count(bpf.Destroyed)+r.Count(bpf.Gone) == len(r.Outcomes)
}

// testSettings make the test binary the proxy.
func testSettings(content string) Settings {
	return Settings{Content: []byte(content), Env: append(os.Environ(), roleVar+"=proxy")}
}

func socketpair(t testing.TB) (mine, theirs *os.File) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	// A proxy that does not answer fails the test, rather than hanging it.
	if err := unix.SetsockoptTimeval(fds[0], unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 20}); err != nil {
		t.Fatal(err)
	}
	mine, theirs = os.NewFile(uintptr(fds[0]), "orders"), os.NewFile(uintptr(fds[1]), "orders")
	t.Cleanup(func() { mine.Close(); theirs.Close() })
	return mine, theirs
}

func newRig(t testing.TB, change ...func(*Config)) *rig {
	t.Helper()
	r := &rig{t: t, instance: fmt.Sprintf("super-%d-%d", os.Getpid(), instances.Add(1)), done: make(chan error, 1)}
	var theirs *os.File
	r.orders, theirs = socketpair(t)
	r.in = json.NewDecoder(r.orders)
	cfg := newConfig(t, r.instance, theirs)
	for _, c := range change {
		c(&cfg)
	}
	var err error
	if r.super, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	go func() { r.done <- r.super.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if r.done != nil {
			r.stopped()
		}
	})
	// A proxy that ends before it is ready is not started again.
	select {
	case <-r.super.serving:
	case err := <-r.done:
		r.done = nil
		t.Fatalf("run: %v", err)
	}
	return r
}

// stopped waits for Run and checks that nothing is left behind.
func (r *rig) stopped() {
	r.t.Helper()
	select {
	case err := <-r.done:
		if err != nil {
			r.t.Errorf("run: %v", err)
		}
	case <-time.After(20 * time.Second):
		r.t.Fatal("supervisor does not stop")
	}
	r.done = nil
	nothingLeft(r.t, r.instance)
}

func nothingLeft(t testing.TB, instance string) {
	t.Helper()
	root, err := bpf.CgroupRoot()
	if err != nil {
		t.Fatal(err)
	}
	for _, pattern := range []string{"/sys/fs/bpf/curfew/" + instance, root + "/curfew-" + instance} {
		if left, _ := filepath.Glob(pattern); left != nil {
			t.Errorf("left behind: %v", left)
		}
	}
}

// ask sends an order to the current proxy process.
func (r *rig) ask(o order) answer {
	r.t.Helper()
	if err := json.NewEncoder(r.orders).Encode(o); err != nil {
		r.t.Fatal(err)
	}
	var a answer
	if err := r.in.Decode(&a); err != nil {
		r.t.Fatal(err)
	}
	if a.Err != "" {
		r.t.Fatalf("%s: %s", o.Do, a.Err)
	}
	return a
}

// connect opens n connections to the proxy, and waits until they are tagged.
func (r *rig) connect(n int) []*net.TCPConn {
	r.t.Helper()
	before := r.ask(order{Do: "look"})
	conns := dial(r.t, before.Addr, n)
	kit.Eventually(r.t, "connections are tagged", func() bool {
		return len(r.ask(order{Do: "look"}).Sockets) == len(before.Sockets)+n
	})
	return conns
}

func dial(t testing.TB, addr string, n int) []*net.TCPConn {
	t.Helper()
	conns := make([]*net.TCPConn, n)
	for i := range conns {
		c, err := net.Dial("tcp4", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		conns[i] = c.(*net.TCPConn)
	}
	return conns
}

func signalTo(t testing.TB, pid int, s unix.Signal) {
	t.Helper()
	kit.Signal(t, pid, s)
}
