// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// resets reports the resets of sockets that nobody reads. A relay that waits for a slow server would otherwise deliver
// megabytes after the end of its session. It is safe for concurrent use.
type resets struct {
	epoll *os.File

	mu      sync.Mutex
	lastID  int32
	watched map[int32]func()
}

func newResets() (*resets, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	err = unix.SetNonblock(fd, true) // so Go's poller waits for it
	return &resets{epoll: os.NewFile(uintptr(fd), "epoll"), watched: map[int32]func(){}}, err
}

// watch calls f once when the connection of a socket is over, until stop is called. F must not block.
func (r *resets) watch(tcp *net.TCPConn, f func()) (stop func(), err error) {
	r.mu.Lock()
	r.lastID++
	id := r.lastID
	r.watched[id] = f
	r.mu.Unlock()
	epoll, _ := r.epoll.SyscallConn() // these fail for nil only
	socket, _ := tcp.SyscallConn()
	var errs [3]error
	errs[0] = epoll.Control(func(epoll uintptr) {
		errs[1] = socket.Control(func(fd uintptr) { // epoll always reports errors and hang-ups
			errs[2] = unix.EpollCtl(int(epoll), unix.EPOLL_CTL_ADD, int(fd), &unix.EpollEvent{Events: unix.EPOLLONESHOT, Fd: id})
		})
	})
	return func() { r.take(id) }, errors.Join(errs[:]...)
}

func (r *resets) take(id int32) func() {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.watched[id]
	delete(r.watched, id)
	return f
}

// run calls the functions until ctx is done.
func (r *resets) run(ctx context.Context) {
	context.AfterFunc(ctx, func() { r.epoll.Close() })
	epoll, _ := r.epoll.SyscallConn() // fails for nil only
	events := make([]unix.EpollEvent, 64)
	_ = epoll.Read(func(fd uintptr) bool { // until the file is closed
		for {
			n, err := unix.EpollWait(int(fd), events, 0)
			if n <= 0 && err != unix.EINTR {
				return false
			}
			for _, e := range events[:max(n, 0)] {
				if f := r.take(e.Fd); f != nil {
					f()
				}
			}
		}
	})
}

// resetFollowedFIN reports whether the peer had closed a socket in order before its reset. It clears the socket's error.
func resetFollowedFIN(tcp *net.TCPConn) bool {
	var code int
	socket, _ := tcp.SyscallConn() // fails for nil only
	_ = socket.Control(func(fd uintptr) { code, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_ERROR) })
	return unix.Errno(code) == unix.EPIPE // zero after an error
}
