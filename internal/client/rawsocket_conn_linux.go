// SPDX-License-Identifier: Apache-2.0

//go:build !386 && !race

package client

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxStreak is the number of reads without a wait after which an ordinary system call wakes the monitor thread.
// Without it, nothing would interrupt a goroutine that always has input, or look at the other sockets.
const maxStreak = 16

// wrapRaw returns a connection with the same results and errors as c. If c is no *net.TCPConn, it returns c.
func wrapRaw(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}

	w := &conn{Conn: c, raw: raw}
	w.in.try = w.in.receive
	w.out.try = w.out.send
	return w
}

type conn struct {
	net.Conn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the running read or write.
type transfer struct {
	try func(fd uintptr) (done bool) // stored, because each new method value would be an allocation

	mu     sync.Mutex // held during the transfer; guards the fields below
	buf    []byte
	n      int
	errno  syscall.Errno
	streak int // reads since the last wait
}

// NetConn is for package tcpstate.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return c.Conn.Read(p)
	}

	n, err := c.run("read", &c.in, c.raw.Read, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) { return c.run("write", &c.out, c.raw.Write, p) }

func (c *conn) run(op string, t *transfer, whenReady func(func(uintptr) bool) error, p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.buf = p
	t.n = 0
	err := whenReady(t.try)
	t.buf = nil

	if failed, ok := err.(*net.OpError); ok {
		failed.Op = op
	} else if t.errno != 0 {
		err = &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(),
			Err: os.NewSyscallError(op, t.errno)}
	}
	return t.n, err
}

func (t *transfer) receive(fd uintptr) bool {
	t.streak++
	if t.streak%maxStreak == 0 {
		_, _, _ = unix.Syscall(unix.SYS_GETPID, 0, 0, 0) // cannot fail
	}

	t.call(unix.SYS_RECVFROM, fd, 0)
	if t.errno == unix.EAGAIN {
		t.streak = 0
	}
	return t.errno != unix.EAGAIN
}

func (t *transfer) send(fd uintptr) bool {
	for {
		t.call(unix.SYS_SENDTO, fd, unix.MSG_NOSIGNAL)
		if t.errno != 0 || t.n == len(t.buf) {
			return t.errno != unix.EAGAIN
		}
	}
}

// call makes a system call for the rest of the buffer.
func (t *transfer) call(number, fd, flags uintptr) {
	rest := t.buf[t.n:]

	var n uintptr
	for t.errno = unix.EINTR; t.errno == unix.EINTR; {
		n, _, t.errno = unix.RawSyscall6(number, fd, uintptr(unsafe.Pointer(unsafe.SliceData(rest))),
			uintptr(len(rest)), flags, 0, 0)
	}
	if t.errno == 0 {
		t.n += int(n)
	}
}
