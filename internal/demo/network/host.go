// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package network creates hosts out of network namespaces, and networks between them, for tests and the demo. A host
// exists as long as a process or descriptor refers to it. The package requires root.
package network

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// Host is a network namespace. It is safe for concurrent use.
type Host struct{ *os.File }

// NewHost returns a host that has only a loopback interface. Close it after use.
func NewHost() (*Host, error) {
	var ns netns.NsHandle
	err := thread(func() (err error) {
		ns, err = netns.New()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("create network namespace: %w", err)
	}
	h := &Host{os.NewFile(uintptr(ns), "network namespace")}
	if err := h.Do(func() error { return netlink.LinkSetUp(device("lo")) }); err != nil {
		_ = h.Close() // the first error is more useful
		return nil, fmt.Errorf("set up loopback: %w", err)
	}
	return h, nil
}

// Do calls fn on a new thread on this host. Sockets and processes that fn creates belong to the host, but not those of other goroutines. fn
// can end the test (testing.T.FailNow).
func (h *Host) Do(fn func() error) error {
	return thread(func() error {
		if err := netns.Set(netns.NsHandle(h.Fd())); err != nil {
			return fmt.Errorf("enter network namespace: %w", err)
		}
		return fn()
	})
}

// thread calls fn on a new thread, which ends with fn. If fn calls runtime.Goexit, so does thread.
func thread(fn func() error) error {
	done := make(chan error)
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		done <- fn()
	}()
	err, returned := <-done
	if !returned {
		runtime.Goexit()
	}
	return err
}

// Listen returns a TCP listener on the host, without keepalive and MPTCP.
func (h *Host) Listen(addr string) (l *net.TCPListener, err error) {
	bound, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, err
	}
	err = h.Do(func() error {
		lc := net.ListenConfig{KeepAlive: -1}
		lc.SetMultipathTCP(false)
		any, err := lc.Listen(context.Background(), "tcp", bound.String())
		if err == nil {
			l = any.(*net.TCPListener)
		}
		return err
	})
	return l, err
}

// Dial connects from the host. from is the source address; empty: any. Keepalive is off, so only the peer can end an idle connection.
func (h *Host) Dial(from, to string, timeout time.Duration) (conn *net.TCPConn, err error) {
	d := net.Dialer{KeepAlive: -1, Timeout: timeout}
	d.SetMultipathTCP(false)
	if from != "" {
		d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(from)}
	}
	err = h.Do(func() error {
		c, err := d.Dial("tcp", to)
		if err == nil {
			conn = c.(*net.TCPConn)
		}
		return err
	})
	return conn, err
}
