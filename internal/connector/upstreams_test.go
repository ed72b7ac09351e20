// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/dialout"
	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// A stolen member can ask for anything.
func TestACancelReachesOnlyAServerOfItsUpstream(t *testing.T) {
	allowed, other := peers.StartEcho(t), peers.StartEcho(t)
	_, port, _ := net.SplitHostPort(allowed)
	name := "localhost:" + port
	const moved = "localhost:1" // has led to the other server
	u := newUpstreams([]string{name, moved})
	u.count(server{moved, other}, 1)
	for _, step := range []struct {
		upstream, server string
		ok               bool
	}{{other, "", false}, {name, allowed, true}, {name, "", true}, {name, other, false}, {moved, other, true}} {
		conn, _, err := u.dial(t.Context(), dialout.Request{Upstream: step.upstream, Server: step.server, Timeout: kit.Patience})
		if (err == nil) != step.ok {
			t.Errorf("%+v: %v", step, err)
		}
		if err == nil {
			conn.Close()
		}
	}
}

func TestADialWaitsForAFullUnixSocket(t *testing.T) {
	path := fmt.Sprint("@curfew-test-", os.Getpid())
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	raw, _ := l.SyscallConn()
	_ = raw.Control(func(fd uintptr) { _ = syscall.Listen(int(fd), 0) })
	go func() { // a slow server
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
			time.Sleep(20 * time.Millisecond)
		}
	}()
	for range 5 {
		conn, err := dialPatiently(t.Context(), "unix", path)
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
	}
}
