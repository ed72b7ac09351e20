// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

// nestedLeg is TLS inside another leg: a database client on a local port has asked for it, or the upstream is behind a
// connector. Unlike other legs, it holds a chunk while it waits, because crypto/tls may already have the next record.
type nestedLeg struct {
	stdLeg
	under    *legConn
	upstream bool
	notified bool // the peer has sent close_notify
}

func (l *nestedLeg) read() (*chunk, error) {
	c := getChunk(false)
	n, err := l.conn.Read(c.mem[recordHeader : recordHeader+maxPayload])
	if n > 0 { // the next Read returns an error again
		c.scattered(n)
		return c, nil
	}
	c.free()
	readEnd := func() { _, _ = l.under.Read(make([]byte, 1)) } // closing a socket with unread input would reset it
	switch {
	case err != io.EOF:
	case !l.upstream:
		l.notified = l.notified || !l.under.ended.Load()
		readEnd()
	case l.under.ended.Load() && !l.notified:
		err = errTruncated
	case !l.notified:
		l.notified = true
		go readEnd() // a server can keep its socket open after close_notify; closing ours ends this read
	}
	return nil, err
}

func (l *nestedLeg) closeWrite() error {
	if err := l.conn.CloseWrite(); err != nil {
		return err
	}
	return l.under.leg.closeWrite()
}

// truncate ends the outer leg in order. The peer sees the cut, because its own TLS has no close_notify.
func (l *nestedLeg) truncate() error { return l.under.leg.closeWrite() }

// outermost returns the leg that is next to the socket.
func outermost(l leg) leg {
	if nested, ok := l.(*nestedLeg); ok {
		return nested.under.leg
	}
	return l
}

// outerLegEnded reports whether l is inside another leg whose stream is complete.
func outerLegEnded(l leg) bool {
	nested, ok := l.(*nestedLeg)
	return ok && nested.under.ended.Load()
}

// legConn is a leg as a net.Conn for crypto/tls.
type legConn struct {
	net.Conn // the TCP connection
	leg      leg
	head     []byte      // for the next Read
	chunk    *chunk      // has the memory of head; or nil
	span     int         // the next one of chunk
	ended    atomic.Bool // leg has returned io.EOF
}

func (c *legConn) Read(p []byte) (n int, err error) {
	for len(c.head) == 0 {
		if c.chunk != nil && c.span == len(c.chunk.spans) {
			c.chunk.free()
			c.chunk, c.head = nil, nil
		}
		if c.chunk == nil {
			if c.chunk, err = c.leg.read(); err != nil {
				c.ended.Store(err == io.EOF)
				return 0, err
			}
			c.span = 0
		}
		s := c.chunk.spans[c.span]
		c.head, c.span = c.chunk.mem[s.off:s.off+s.n], c.span+1
	}
	n = copy(p, c.head)
	c.head = c.head[n:]
	return n, nil
}

func (c *legConn) Write(p []byte) (int, error) { return len(p), writeBytes(c.leg, p) }

// SetWriteDeadline does nothing. crypto/tls would make all writes after its close_notify fail, also the outer leg's.
func (c *legConn) SetWriteDeadline(time.Time) error { return nil }
