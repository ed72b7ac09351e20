// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/h2limit"
)

// Limits of an HTTP/2 connection.
const (
	maxStreams    = 250
	maxFrame      = 16 << 10
	receiveBuffer = 4<<20 - 1               // for the bodies of all requests; net/http allows no more
	streamBuffer  = receiveBuffer - 512<<10 // so that a stalled upload leaves room for others
	freeBuffer    = 1 << 20                 // the part of receiveBuffer that needs no budget
)

// enableHTTP2 lets a server speak HTTP/2 on an http2Conn. It offers no extended CONNECT, so browsers open an HTTP/1.1
// connection for each websocket.
func enableHTTP2(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	s.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrame,
		MaxReceiveBufferPerConnection: receiveBuffer, MaxReceiveBufferPerStream: streamBuffer}
}

// http2Conn is a conn that has negotiated HTTP/2. It hides the TLS: net/http speaks HTTP/2 only on a bare *tls.Conn, or
// on a connection that seems to have none.
type http2Conn struct {
	net.Conn // the *conn

	mu      sync.Mutex  // held during writes, and guards the fields below
	headers []byte      // a frame that waits for the next write
	timer   *time.Timer // sends it if none comes; nil before the first
}

// headersDelay is the longest time for which the header of a response waits for its body.
const headersDelay = time.Millisecond

// Write sends the header of a response together with the start of its body. The server writes them one by one, which
// costs a system call and a packet more.
func (c *http2Conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case len(c.headers) > 0:
		c.timer.Stop()
		both := append(c.headers, p...)
		c.headers = both[:0]
		if _, err := c.Conn.Write(both); err != nil {
			return 0, err
		}
	case !announcesBody(p):
		return c.Conn.Write(p)
	case c.timer == nil:
		c.headers, c.timer = append(c.headers, p...), time.AfterFunc(headersDelay, c.flush)
	default:
		c.headers = append(c.headers, p...)
		c.timer.Reset(headersDelay)
	}
	return len(p), nil
}

func (c *http2Conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.headers) > 0 {
		_, _ = c.Conn.Write(c.headers) // the next write fails, too
		c.headers = c.headers[:0]
	}
}

// announcesBody reports whether p looks like one HEADERS frame without END_STREAM (RFC 9113, section 6.2). A mistake
// only delays p.
func announcesBody(p []byte) bool {
	const frameHeader, typeHeaders, endStream = 9, 1, 1
	return len(p) > frameHeader && p[3] == typeHeaders && p[4]&endStream == 0 &&
		int(p[0])<<16|int(p[1])<<8|int(p[2]) == len(p)-frameHeader
}

// growStack gives a new goroutine the stack that a request needs, in one step. HTTP/2 starts one for each request, and
// growing step by step copies all frames each time.
//
//go:noinline
func growStack() {
	var room [8 << 10]byte
	runtime.KeepAlive(&room)
}

func (c *conn) http2() bool { return c.state.NegotiatedProtocol == "h2" }

// forServer returns the connection as the HTTP server must get it.
func (c *conn) forServer(uploads *budgets) net.Conn {
	if c.http2() {
		c.streams = h2limit.New(&http2Conn{Conn: c})
		c.streams.LimitBodies(freeBuffer, func() func() { return uploads.reserveBuffer(c.owner.Load()) })
		return c.streams
	}
	return c
}

// unwrap undoes forServer.
func unwrap(c net.Conn) *conn {
	if wrapped, ok := c.(*h2limit.Conn); ok {
		c = wrapped.Conn.(*http2Conn).Conn
	}
	return c.(*conn)
}

// limit serves an answer of the proxy itself. Strangers can ask for these, and one HTTP/2 connection for many at once.
func (c *conn) limit(answer http.HandlerFunc, w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 2 {
		answer(w, r)
		return
	}
	release, ok := c.gateway.ReserveStream()
	if !ok {
		panic(http.ErrAbortHandler) // resets the stream; an answer could wait for the client
	}
	defer release()
	answer(w, r)
	_ = http.NewResponseController(w).Flush() // waits for a client that does not read; fails if it has gone
}
