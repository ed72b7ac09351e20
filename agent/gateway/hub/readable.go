// SPDX-License-Identifier: Apache-2.0

package hub

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/net/tcpstate"
)

// This file puts off the reader of a quiet connection until there is something to read. A goroutine that waits
// instead takes as much memory as all the rest of the connection.

// Watcher starts readers. The zero value is ready, and safe for concurrent use.
type Watcher struct {
	mu      sync.Mutex // held across epoll_ctl, which does not block
	epoll   int
	readers map[net.Conn]reader // nil unless Run runs
	byFD    map[int32]net.Conn
}

type reader struct {
	fd   int32
	read func()
}

// Go calls read on a new goroutine, at the latest when the socket of conn has data or has ended. If it cannot watch the
// socket, it does so at once. A connection can have one waiting reader.
func (w *Watcher) Go(conn net.Conn, read func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	fd, ok := w.controlLocked(unix.EPOLL_CTL_ADD, conn)
	if !ok {
		go read()
		return
	}

	w.readers[conn] = reader{fd, read}
	w.byFD[fd] = conn
}

// Wake starts the waiting reader of conn, if there is one. Call it after closing conn or setting a deadline, because
// the kernel reports neither.
func (w *Watcher) Wake(conn net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wakeLocked(conn)
}

func (w *Watcher) wakeLocked(conn net.Conn) {
	r, waits := w.readers[conn]
	if !waits {
		return
	}

	delete(w.readers, conn)
	if w.byFD[r.fd] == conn { // another socket may have got the number of a closed one
		delete(w.byFD, r.fd)
	}
	w.controlLocked(unix.EPOLL_CTL_DEL, conn)
	go r.read()
}

func (w *Watcher) controlLocked(op int, conn net.Conn) (fd int32, ok bool) {
	socket := tcpstate.Socket(conn)
	if socket == nil || w.readers == nil {
		return 0, false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, false
	}

	_ = raw.Control(func(own uintptr) { // not called for a closed socket
		fd = int32(own)
		ok = unix.EpollCtl(w.epoll, op, int(fd), &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLONESHOT, Fd: fd}) == nil
	})
	return fd, ok
}

// Run watches the sockets until ctx is done, and then starts all readers.
func (w *Watcher) Run(ctx context.Context) error {
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return fmt.Errorf("epoll: %w", err)
	}
	_ = unix.SetNonblock(epoll, true) // so that os waits in Go's poller; fails only for a bad descriptor
	file := os.NewFile(uintptr(epoll), "epoll")
	defer file.Close()

	raw, err := file.SyscallConn()
	if err != nil {
		return fmt.Errorf("epoll: %w", err)
	}

	w.begin(epoll)
	defer w.end()
	defer context.AfterFunc(ctx, func() { _ = file.SetReadDeadline(time.Unix(1, 0)) })()

	events := make([]unix.EpollEvent, 64)
	err = raw.Read(func(uintptr) bool {
		for w.wakeReady(events) == len(events) {
		}
		return false
	})
	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("epoll: %w", err)
}

// wakeReady returns the number of events.
func (w *Watcher) wakeReady(buffer []unix.EpollEvent) int {
	w.mu.Lock()
	defer w.mu.Unlock()

	n, _ := unix.EpollWait(w.epoll, buffer, 0) // no signal interrupts a call that does not wait
	for i := range n {
		w.wakeLocked(w.byFD[buffer[i].Fd])
	}
	return n
}

func (w *Watcher) begin(epoll int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.epoll = epoll
	w.readers = map[net.Conn]reader{}
	w.byFD = map[int32]net.Conn{}
}

func (w *Watcher) end() {
	w.mu.Lock()
	defer w.mu.Unlock()

	for conn := range w.readers {
		w.wakeLocked(conn)
	}
	w.readers = nil
}
