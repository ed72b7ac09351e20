// SPDX-License-Identifier: Apache-2.0

//go:build linux

package connector

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/tunnel/filler"
)

// crypto/tls makes a system call for each record. A fast stream gets larger buffers, so that eight records share one.
const (
	recordSize = 16 << 10
	bulkSize   = 8 * recordSize
)

var errClientGone = errors.New("the node closed the connection")

// memberConn is the socket below the TLS to a member. It tells a FIN from close_notify. One goroutine may read, and any
// may write.
type memberConn struct {
	net.Conn
	in  *bufio.Reader // nil until the stream is fast
	out *bufio.Writer // gets what is read from in, and is flushed when in is empty

	mu       sync.Mutex // held during writes
	batching bool
	batch    []byte
}

func newMemberConn(raw net.Conn) net.Conn { return &memberConn{Conn: filler.Strip(raw)} }

func (c *memberConn) Read(p []byte) (n int, err error) {
	if c.in == nil {
		n, err = c.Conn.Read(p)
	} else if c.in.Buffered() > 0 {
		n, err = c.in.Read(p)
	} else if err = c.out.Flush(); err == nil {
		n, err = c.in.Read(p)
	}
	if err == io.EOF {
		err = errClientGone
	}
	return n, err
}

func (c *memberConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.batching {
		c.batch = append(c.batch, p...)
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// SetWriteDeadline does nothing. crypto/tls would give a slow client only five seconds to make room for close_notify.
func (*memberConn) SetWriteDeadline(time.Time) error { return nil }

// NetConn is for package tcpstate.
func (c *memberConn) NetConn() net.Conn { return c.Conn }

// copyFromMember copies until an error. After a write error, the read error means nothing.
func copyFromMember(to io.Writer, member *tls.Conn) (readErr, writeErr error) {
	socket, record := member.NetConn().(*memberConn), make([]byte, recordSize)
	for readErr == nil && writeErr == nil {
		var n int
		n, readErr = member.Read(record)
		if n == recordSize && socket.in == nil {
			socket.in = bufio.NewReaderSize(socket.Conn, bulkSize)
			socket.out = bufio.NewWriterSize(to, bulkSize)
			to = socket.out
		}
		if n > 0 {
			_, writeErr = to.Write(record[:n])
		}
	}
	if socket.out != nil {
		writeErr = errors.Join(writeErr, socket.out.Flush())
	}
	return readErr, writeErr
}

// copyToMember copies until one of the errors is set.
func copyToMember(member *tls.Conn, from io.Reader) (readErr, writeErr error) {
	for buffer := make([]byte, recordSize); ; {
		n, err := from.Read(buffer) // a socket returns data or an error
		if err != nil {
			return err, nil
		}
		if err := writeAtOnce(member, buffer[:n]); err != nil {
			return nil, err
		}
		if n == len(buffer) && n < bulkSize {
			buffer = make([]byte, bulkSize)
		}
	}
}

// writeAtOnce sends all records of p with one system call.
func writeAtOnce(member *tls.Conn, p []byte) error {
	c := member.NetConn().(*memberConn)
	c.mu.Lock()
	c.batching, c.batch = true, c.batch[:0]
	c.mu.Unlock()
	_, err := member.Write(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.batching = false
	if err == nil {
		_, err = c.Conn.Write(c.batch)
	}
	return err
}
