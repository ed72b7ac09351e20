// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"cmp"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/proxy/web"
)

// upstreamConn is an upstream connection of a browser's connection.
type upstreamConn struct {
	net.Conn              // tcp, or TLS over it
	tcp      *net.TCPConn // below Conn
	activity *session.Activity
	sockets  *socketSet
	closed   func(rest *delivery) // is called once, after tcp was closed; rest may be nil
	once     sync.Once
	inUse    sync.RWMutex // reads and writes hold it for reading, so that Close can wait for their errors
	writing  sync.Mutex   // held until a write has noted its error
	// viaConnector means that only close_notify ends the stream, so no reset can look like its end.
	viaConnector bool

	mu                sync.Mutex
	readErr, writeErr error  // the first of each
	marked, acked     uint64 // the bytes that the application's host had acknowledged at Mark and at Close
	deadAtClose       bool   // the kernel had ended the connection before
}

var _ web.Receipt = (*upstreamConn)(nil)

func (u *upstreamConn) Read(p []byte) (int, error) {
	u.inUse.RLock()
	defer u.inUse.RUnlock()
	n, err := u.Conn.Read(p)
	if err == io.EOF && !u.viaConnector && u.writeSawReset() {
		err = syscall.ECONNRESET
	}
	u.activity.NoteUpstream(n)
	u.note(&u.readErr, err)
	return n, err
}

// writeSawReset reports whether a write has met a reset. Linux reports that only once, and reads then see a normal end.
func (u *upstreamConn) writeSawReset() bool {
	if !u.writing.TryLock() {
		if infoOf(u.tcp).State != unix.BPF_TCP_CLOSE {
			return false
		}
		u.writing.Lock() // the write is about to return
	}
	defer u.writing.Unlock()
	u.mu.Lock()
	defer u.mu.Unlock()
	return errors.Is(u.writeErr, syscall.ECONNRESET)
}

func (u *upstreamConn) Write(p []byte) (int, error) {
	u.inUse.RLock()
	defer u.inUse.RUnlock()
	u.writing.Lock()
	defer u.writing.Unlock()
	u.activity.NoteClient(len(p))
	n, err := u.Conn.Write(p)
	u.note(&u.writeErr, err)
	return n, err
}

func (u *upstreamConn) note(first *error, err error) {
	if err != nil {
		u.mu.Lock()
		defer u.mu.Unlock()
		*first = cmp.Or(*first, err)
	}
}

// Close returns when the socket is closed, also if another goroutine has begun to close it.
func (u *upstreamConn) Close() (err error) {
	u.once.Do(func() {
		last := infoOf(u.tcp)
		rest := beginDeliveryOf(u.tcp, u.sockets, u.viaConnector)
		if rest == nil {
			deliverOnClose(u.tcp)
		}
		err = u.Conn.Close()
		u.inUse.Lock()
		u.mu.Lock()
		u.acked = last.Bytes_acked
		u.deadAtClose = last.State == unix.BPF_TCP_CLOSE
		u.mu.Unlock()
		u.inUse.Unlock()
		u.closed(rest)
	})
	return err
}

// Mark implements web.Receipt.
func (u *upstreamConn) Mark() {
	acked := infoOf(u.tcp).Bytes_acked
	u.mu.Lock()
	defer u.mu.Unlock()
	u.marked = acked
}

// Undelivered implements web.Receipt. The segment with which an application closes acknowledges all that has reached
// its host. A reset proves nothing: the application may have read the request, and crashed. Linux reports a reset that
// follows the close as EPIPE, and any other as ECONNRESET.
func (u *upstreamConn) Undelivered() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	closed := false
	for _, err := range []error{u.readErr, u.writeErr} {
		if err == io.EOF || errors.Is(err, syscall.EPIPE) {
			closed = true
		} else if err != nil && !errors.Is(err, net.ErrClosed) {
			return false
		}
	}
	return closed && u.marked != 0 && u.acked == u.marked
}

// infoOf returns what the kernel knows of a socket, or zeros if it is closed.
func infoOf(tcp *net.TCPConn) (known unix.TCPInfo) {
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // an error means closed
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				known = *info
			}
		})
	}
	return known
}

// wasDestroyed is for a closed connection. It does not rely on a read, because Close can come first.
func (u *upstreamConn) wasDestroyed() bool {
	end := u.cause()

	u.mu.Lock()
	defer u.mu.Unlock()
	return end.isDestroyed() || end == nil && u.deadAtClose
}

// cause returns why the connection has ended. It is nil if the connection is open, or the proxy has closed it.
func (u *upstreamConn) cause() *cause {
	u.mu.Lock()
	defer u.mu.Unlock()
	return causeOfRead(u.readErr, session.ReasonUpstreamClosed, "upstream")
}
