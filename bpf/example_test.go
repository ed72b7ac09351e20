// SPDX-License-Identifier: Apache-2.0

//go:build linux

package bpf_test

import (
	"errors"
	"fmt"
	"log"
	"net"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
)

// The privileged process loads the programs, and starts the proxy process in a cgroup behind the gate. This needs root.
func Example() {
	objects, err := bpf.Load(bpf.Config{Instance: "example"})
	if err != nil {
		log.Fatal(err)
	}
	cgroup, err := bpf.CreateCgroup("example")
	if err != nil {
		log.Fatal(err)
	}
	if err := objects.AttachGate(cgroup); err != nil {
		log.Fatal(err)
	}

	// The gate sees the sockets that a process creates in the cgroup. A real proxy binds each of them to its session,
	// with a Tagger. From the end of that session on, the gate drops their payload.
	dir, err := unix.Open(cgroup, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		log.Fatal(err)
	}
	proxy := exec.Command("true")
	proxy.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: dir}
	if err := errors.Join(proxy.Run(), unix.Close(dir)); err != nil {
		log.Fatal(err)
	}

	// A sweep destroys the sockets of ended sessions, without any help from the proxy.
	swept, err := objects.Sweep()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("sockets of ended sessions:", len(swept))

	if err := errors.Join(objects.Unpin(), bpf.RemoveCgroup(cgroup)); err != nil {
		log.Fatal(err)
	}
}

// Root ends a user's connections through the pins, as curfew kill --local does. This works while the agent hangs.
func ExamplePinned_End() {
	pinned, err := bpf.OpenPinned("example")
	if err != nil {
		log.Fatal(err)
	}

	report, err := pinned.End(func(s bpf.PinnedSession) bool { return s.Label.Subject == "alice" })
	fmt.Printf("%d sockets destroyed, %d left\n", len(report.Destroyed), len(report.Left))

	if err := errors.Join(err, pinned.Close()); err != nil {
		log.Fatal(err)
	}
}

// The kernel finds a socket by its addresses. Its cookie tells it from a later socket with the same addresses.
func ExampleFindSocket() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	defer listener.Close()

	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	socket, found, err := bpf.FindSocket(session.Tuple{
		Local:  conn.LocalAddr().(*net.TCPAddr).AddrPort(),
		Remote: conn.RemoteAddr().(*net.TCPAddr).AddrPort(),
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("found:", found)
	fmt.Println("has a cookie:", socket.Cookie != 0)

	// Output:
	// found: true
	// has a cookie: true
}
