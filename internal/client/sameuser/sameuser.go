// SPDX-License-Identifier: Apache-2.0

// Package sameuser checks that a TCP connection was opened by one of this user's programs. It's for macOS and Windows,
// where that requires listing all sockets. It needs no privileges and doesn't read from the connection. The same list
// shows which ports have programs listening on all addresses.
package sameuser

import (
	"errors"
	"net"
	"net/netip"
	"sync"
)

// maxWaiting limits the connections that wait for their check, because any user of the computer can open them.
const maxWaiting = 256

var (
	// ErrStranger means that the other end of a connection is not in a program of this user.
	ErrStranger = errors.New("none of your programs has it open")
	// ErrGone means that the other end of a connection no longer exists on this computer.
	ErrGone = errors.New("its socket is gone")
)

// flow has the addresses of a connected socket.
type flow struct{ local, remote netip.AddrPort }

// newFlow gives an IPv6 socket with IPv4 addresses, such as Java's, the same flow as an IPv4 socket.
func newFlow(local, remote netip.AddrPort) flow {
	plain := func(a netip.AddrPort) netip.AddrPort {
		return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
	}
	return flow{plain(local), plain(remote)}
}

// peerFlow returns the flow of the other end of a connection.
func peerFlow(conn *net.TCPConn) flow {
	return newFlow(conn.RemoteAddr().(*net.TCPAddr).AddrPort(), conn.LocalAddr().(*net.TCPAddr).AddrPort())
}

// Checker checks connections. Those that arrive together share one list of sockets. It is safe for concurrent use.
type Checker struct {
	list    func() (sockets, error)
	waiting chan struct{} // has an element for each check under way
	listing chan struct{} // has an element while list runs

	mu   sync.Mutex              // guards next
	next func() (sockets, error) // returns the list that has not begun yet; nil if nobody waits for one
}

// NewChecker returns a Checker for the user of this process.
func NewChecker() *Checker {
	return &Checker{list: listSockets, waiting: make(chan struct{}, maxWaiting), listing: make(chan struct{}, 1)}
}

// Begin starts the check of an accepted connection. It blocks while too many wait, so that further ones stay in the
// listener's queue. Redirected has the destinations that the packet filter of macOS may lead to the listener.
//
// The caller must call result once. It returns nil only if a program of this user holds the other end.
func (c *Checker) Begin(conn *net.TCPConn, redirected []netip.AddrPort) (result func() error) {
	c.waiting <- struct{}{}

	return func() error {
		defer func() { <-c.waiting }()

		if c.check(conn, redirected) == nil {
			return nil
		}
		return c.check(conn, redirected) // a list can miss a socket while others come and go
	}
}

func (c *Checker) check(conn *net.TCPConn, redirected []netip.AddrPort) error {
	list, err := c.nextList()()
	if err != nil {
		return err
	}
	return list.judge(conn, redirected)
}

// nextList returns a function that waits for a list which begins after this call. An older one could lack the socket,
// or show an earlier one with the same addresses.
func (c *Checker) nextList() func() (sockets, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.next == nil {
		c.next = sync.OnceValues(c.listInTurn)
	}
	return c.next
}

func (c *Checker) listInTurn() (sockets, error) {
	c.listing <- struct{}{}
	defer func() { <-c.listing }()

	c.mu.Lock()
	c.next = nil
	c.mu.Unlock()

	return c.list()
}
