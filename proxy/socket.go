// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"cmp"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// socket reads and writes a TCP connection. It takes memory from the pools only when there is data to read. One goroutine may read and
// another may write at the same time.
//
// The functions for RawConn must not wait, because Close waits for them.
type socket struct {
	tcp *net.TCPConn
	raw syscall.RawConn
	// toConnector means that a FIN ends both directions: see package dialout.
	toConnector bool
	// takesFillers means that the peer has offered filler.ALPN.
	takesFillers bool
	// midWrite means that a send has not written all its records. The mutex writing guards it.
	midWrite bool

	reader struct {
		bulk  bool   // the last read was large, so the next one gets a bulk chunk
		head  []byte // see receive
		chunk *chunk
		n     int
		err   error
	}
	writer struct {
		bufs [][]byte
		err  error
	}
	// The kernel reports a broken connection once. If a write gets that error, reads get an end of the stream.
	writing sync.Mutex // held during the system call of a write, which never blocks
	broken  error

	// These method values are stored, because each new one would be an allocation.
	receiveFn, scatterFn, sendFn func(fd uintptr) bool
}

func newSocket(tcp *net.TCPConn) (*socket, error) {
	raw, err := tcp.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &socket{tcp: tcp, raw: raw}
	s.receiveFn, s.scatterFn, s.sendFn = s.tryReceive, s.tryScatter, s.trySend
	return s, nil
}

// receive waits for data. It returns a chunk with head followed by the data, and the length of both. The error is io.EOF at the end of the
// stream.
func (s *socket) receive(head []byte) (*chunk, int, error) {
	r := &s.reader
	r.head, r.chunk, r.n, r.err = head, nil, 0, nil
	if err := s.read(s.receiveFn); err != nil {
		return nil, 0, err
	}
	c, n := r.chunk, r.n+len(head)
	r.bulk = r.n >= maxPayload
	r.chunk, r.head = nil, nil
	return c, n, nil
}

// scatter waits for data, and returns a chunk with the data in its spans.
func (s *socket) scatter() (*chunk, error) {
	r := &s.reader
	r.chunk, r.n, r.err = nil, 0, nil
	if err := s.read(s.scatterFn); err != nil {
		return nil, err
	}
	c := r.chunk
	c.scattered(r.n)
	r.bulk = r.n >= maxPayload
	r.chunk = nil
	return c, nil
}

// read calls try until it returns true. After an error, also io.EOF, it frees the chunk.
func (s *socket) read(try func(uintptr) bool) error {
	err := s.raw.Read(try)
	r := &s.reader
	if err == nil {
		err = r.err
	}
	if err == nil && r.n == 0 {
		err = s.endOfStream()
	}
	if err != nil && r.chunk != nil {
		r.chunk.free()
		r.chunk = nil
	}
	return err
}

func (s *socket) tryReceive(fd uintptr) bool {
	r := &s.reader
	r.chunk = getChunk(r.bulk)
	held := copy(r.chunk.mem, r.head)
	r.n, r.err = retry(func() (int, error) { return unix.Read(int(fd), r.chunk.mem[held:]) })
	return s.settled("read")
}

func (s *socket) tryScatter(fd uintptr) bool {
	r := &s.reader
	r.chunk = getChunk(r.bulk)
	bufs := r.chunk.scatter()
	r.n, r.err = retry(func() (int, error) {
		if len(bufs) == 1 {
			return unix.Read(int(fd), bufs[0])
		}
		return unix.Readv(int(fd), bufs)
	})
	return s.settled("readv")
}

// settled reports whether a read is complete. If there was no data, it frees the chunk, so that none is held while the socket waits.
func (s *socket) settled(op string) bool {
	r := &s.reader
	if r.err == unix.EAGAIN {
		r.chunk.free()
		r.chunk, r.n, r.err = nil, 0, nil
		return false
	}
	if r.err != nil {
		r.n, r.err = 0, opError(s.tcp, op, r.err)
	}
	return true
}

// afterCloseNotify closes the socket for writing, unless the peer would take that for more than the end of a stream.
func (s *socket) afterCloseNotify() error {
	if s.toConnector {
		return nil
	}
	return s.tcp.CloseWrite()
}

// send writes bufs. It changes them.
func (s *socket) send(bufs ...[]byte) error {
	w := &s.writer
	w.bufs, w.err = bufs, nil
	err := s.raw.Write(s.sendFn)
	w.bufs = nil
	if err == nil {
		err = w.err
	}
	return err
}

func (s *socket) trySend(fd uintptr) bool {
	s.writing.Lock()
	defer s.writing.Unlock()
	w := &s.writer
	defer func() { s.midWrite = len(w.bufs) > 0 }()
	for len(w.bufs) > 0 {
		var n int
		var err error
		if len(w.bufs) == 1 {
			n, err = unix.Write(int(fd), w.bufs[0])
		} else {
			n, err = unix.Writev(int(fd), w.bufs[:min(len(w.bufs), maxIovecs)])
		}
		switch err {
		case nil:
			w.bufs = consume(w.bufs, n)
		case unix.EINTR:
		case unix.EAGAIN:
			return false
		default:
			w.err = s.writeFailedLocked("write", err)
			return true
		}
	}
	return true
}

// writeFailedLocked describes the error of a write, and keeps it for the reader. EPIPE follows a complete stream, or
// an error that was reported before.
func (s *socket) writeFailedLocked(op string, errno error) error {
	err := opError(s.tcp, op, errno)
	if errno != unix.EPIPE {
		s.broken = err
	}
	return err
}

// endOfStream returns the error for a read of zero bytes.
func (s *socket) endOfStream() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return cmp.Or(s.broken, io.EOF)
}

// consume removes the first n bytes of bufs.
func consume(bufs [][]byte, n int) [][]byte {
	for len(bufs) > 0 && n >= len(bufs[0]) {
		n -= len(bufs[0])
		bufs = bufs[1:]
	}
	if n > 0 {
		bufs[0] = bufs[0][n:]
	}
	return bufs
}

func opError(tcp *net.TCPConn, op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: tcp.LocalAddr(), Addr: tcp.RemoteAddr(), Err: err}
}

func addrPortOf(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr) // nil has the zero value
	return tcp.AddrPort()
}
