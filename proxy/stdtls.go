// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/curfew-proxy/curfew/proxy/protocol/proxyheader"
)

// recordConn gives crypto/tls one record at a time. Otherwise crypto/tls would read more than one record into its own buffer. Then a wait
// for the socket could last for ever, and a tls13Leg could not continue after the handshake.
type recordConn struct {
	net.Conn // the TCP connection, for all methods except Read
	sock     *socket

	chunk *chunk // has the bytes for the next Read in mem[r:w]; nil if there are none
	r, w  int
	head  [recordHeader]byte // the part of the current header that Read has returned
	heads int
	left  int   // bytes of the current record that Read has not returned
	any   bool  // a byte was received
	err   error // the last error of the socket, except for deadlines

	proxyHeader bool // the first bytes were those of a PROXY header
}

func newRecordConn(s *socket) *recordConn { return &recordConn{Conn: s.tcp, sock: s} }

// wait waits until a byte can be read. It holds no buffer meanwhile.
func (c *recordConn) wait() error {
	if c.r < c.w {
		return nil
	}
	if c.err != nil {
		return c.err
	}
	var err error
	c.chunk, c.w, err = c.sock.receive(nil)
	c.r = 0
	if c.w > 0 {
		c.received()
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) { // reads can go on after a deadline
		c.err = err
	}
	return err
}

// received notes that the chunk has new bytes.
func (c *recordConn) received() {
	if !c.any {
		c.any, c.proxyHeader = true, proxyheader.Begins(c.chunk.mem[:c.w])
	}
}

func (c *recordConn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if err := c.wait(); err != nil {
		return 0, err
	}
	var n int
	if c.left == 0 { // in the header
		n = copy(p, c.chunk.mem[c.r:min(c.w, c.r+recordHeader-c.heads)])
		c.heads += copy(c.head[c.heads:], p[:n])
		if c.heads == recordHeader {
			c.left = int(c.head[3])<<8 | int(c.head[4])
			c.heads = 0
		}
	} else {
		n = copy(p, c.chunk.mem[c.r:min(c.w, c.r+c.left)])
		c.left -= n
	}
	c.advance(n)
	return n, nil
}

func (c *recordConn) advance(n int) {
	if c.r += n; c.r == c.w {
		c.chunk.free()
		c.chunk = nil
	}
}

// Discard implements wire.Stream.
func (c *recordConn) Discard(n int) { c.advance(n) }

// Peek waits for at least n bytes, and returns all bytes that have arrived. Read still returns them.
func (c *recordConn) Peek(n int) ([]byte, error) {
	for c.w-c.r < n {
		var held []byte
		if c.r < c.w {
			held = append(held, c.chunk.mem[c.r:c.w]...)
			c.advance(len(held))
		}
		chunk, w, err := c.sock.receive(held)
		if err != nil {
			return nil, err
		}
		c.chunk, c.r, c.w = chunk, 0, w
		c.received()
	}
	return c.chunk.mem[c.r:c.w], nil
}

// release returns the bytes that Read has not returned, and removes them.
func (c *recordConn) release() []byte {
	if c.r == c.w {
		return nil
	}
	rest := append([]byte(nil), c.chunk.mem[c.r:c.w]...)
	c.advance(len(rest))
	return rest
}

// legSocket is the TCP connection of a stdLeg. Its writes go through the socket, so that the reader learns of errors.
type legSocket struct {
	net.Conn
	sock *socket
}

func (c legSocket) Write(p []byte) (int, error) {
	if err := c.sock.send(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// SetWriteDeadline does nothing. crypto/tls would give a slow reader only five seconds to make room for close_notify.
func (legSocket) SetWriteDeadline(time.Time) error { return nil }

// stdLeg is TLS by crypto/tls: for TLS 1.2, and for suites that tls13Leg does not know.
type stdLeg struct {
	conn *tls.Conn
	in   *recordConn
	err  error // of the last read that also returned data
}

func (l *stdLeg) read() (*chunk, error) {
	if l.err != nil {
		return nil, l.err
	}
	// Each Read below reads a whole record, so the buffer of crypto/tls is empty now.
	if err := l.in.wait(); err != nil && err != io.EOF {
		return nil, err
	}
	c := getChunk(false)
	n, err := l.conn.Read(c.mem[recordHeader : recordHeader+maxPayload])
	if err == io.EOF && l.in.err == io.EOF { // crypto/tls returns io.EOF also without close_notify
		err = errTruncated
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		l.err = err
	}
	if n == 0 {
		c.free()
		return nil, err
	}
	c.spans = append(c.spans, span{recordHeader, n})
	return c, nil
}

func (l *stdLeg) write(c *chunk) error {
	for _, s := range c.spans {
		if _, err := l.conn.Write(c.mem[s.off : s.off+s.n]); err != nil {
			return err
		}
	}
	return nil
}

func (l *stdLeg) closeWrite() error {
	if err := l.conn.CloseWrite(); err != nil {
		return err
	}
	return l.in.sock.afterCloseNotify()
}

func (l *stdLeg) truncate() error { return l.in.sock.tcp.CloseWrite() }
