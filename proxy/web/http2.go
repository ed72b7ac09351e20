// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/h2limit"
)

// Limits of an HTTP/2 connection.
const (
	maxStreams    = 250
	maxFrame      = 16 << 10
	receiveBuffer = 1 << 20 // for the bodies of all requests; one of them can take half
)

// enableHTTP2 lets a server speak HTTP/2 on an http2Conn. It offers no extended CONNECT, so browsers open an HTTP/1.1
// connection for each websocket.
func enableHTTP2(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	s.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrame,
		MaxReceiveBufferPerConnection: receiveBuffer, MaxReceiveBufferPerStream: receiveBuffer / 2}
}

// http2Conn is a conn that has negotiated HTTP/2. It hides the TLS: net/http speaks HTTP/2 only on a bare *tls.Conn, or
// on a connection that seems to have none.
type http2Conn struct {
	net.Conn              // the *conn
	ending   *atomic.Bool // see conn.flushResponse

	mu    sync.Mutex  // held during writes, and guards the fields below
	held  []byte      // frames that wait for the next write
	timer *time.Timer // sends them if none comes; nil before the first
}

// Limits on the frames that wait for the rest of their response.
const (
	holdDelay = time.Millisecond
	maxHeld   = 4 << 10
)

// Write sends the header of a response together with the start of its body, and a small body with its end. The server
// writes them one by one, which costs system calls and packets.
func (c *http2Conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hold := len(c.held)+len(p) <= maxHeld && c.continues(p)
	if !hold && len(c.held) == 0 {
		return c.Conn.Write(p)
	}
	c.held = append(c.held, p...)
	switch {
	case !hold:
		c.timer.Stop()
		if err := c.writeHeldLocked(); err != nil {
			return 0, err
		}
	case c.timer == nil:
		c.timer = time.AfterFunc(holdDelay, c.flush)
	case len(c.held) == len(p):
		c.timer.Reset(holdDelay)
	}
	return len(p), nil
}

func (c *http2Conn) writeHeldLocked() error {
	_, err := c.Conn.Write(c.held)
	c.held = c.held[:0]
	return err
}

func (c *http2Conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.held) > 0 {
		c.ending.Store(false)   // the events of a stream should not wait
		_ = c.writeHeldLocked() // the next write fails, too
	}
}

// continues reports whether p looks like frames of responses, and more is about to follow the last one (RFC 9113,
// sections 6.1 and 6.2). A mistake only delays p.
func (c *http2Conn) continues(p []byte) bool {
	const frameHeader, typeData, typeHeaders, endStream = 9, 0, 1, 1
	for len(p) >= frameHeader && (p[3] == typeData || p[3] == typeHeaders) {
		size := frameHeader + (int(p[0])<<16 | int(p[1])<<8 | int(p[2]))
		if size >= len(p) {
			return size == len(p) && p[4]&endStream == 0 && (p[3] == typeHeaders || c.ending.Load())
		}
		p = p[size:]
	}
	return false
}

// flushResponse waits for an HTTP/2 client that does not read a complete response. The end of the stream follows in a
// frame of its own.
func (c *conn) flushResponse(w http.ResponseWriter) {
	c.ending.Store(true)
	_ = http.NewResponseController(w).Flush() // fails if the client has gone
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
func (c *conn) forServer() net.Conn {
	if c.http2() {
		c.streams = h2limit.New(&http2Conn{Conn: c, ending: &c.ending})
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
	g, limited := c.gateway.(StreamGateway)
	if !limited || r.ProtoMajor != 2 {
		answer(w, r)
		return
	}
	release, ok := g.ReserveStream()
	if !ok {
		panic(http.ErrAbortHandler) // resets the stream; an answer could wait for the client
	}
	defer release()
	answer(w, r)
	c.flushResponse(w)
}
