// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// trimmingConn is an upstream connection that can remove pathPadding from the next request line. It also keeps
// net/http from ending one direction of a request because the other one has ended.
type trimmingConn struct {
	net.Conn
	from, to int // the bytes to leave out, counted from the next write; set only between requests

	written, answered atomic.Bool // a byte of the present request, and of its response, has passed

	upload atomic.Pointer[upload] // nil unless the request has one

	hasBody  atomic.Bool // the present request
	closing  atomic.Bool
	released chan struct{} // closed by Close: net/http has read all that it will

	sending   sync.Mutex                       // held while net/http writes a body from memory
	beginBody func()                           // locks it
	endBody   func(httptrace.WroteRequestInfo) // unlocks it
}

func newTrimmingConn(socket net.Conn) *trimmingConn {
	c := &trimmingConn{Conn: socket, released: make(chan struct{})}
	locked := false // one goroutine calls both functions; after an error, only the second
	c.beginBody = func() {
		c.sending.Lock()
		locked = true
	}
	c.endBody = func(httptrace.WroteRequestInfo) {
		if locked {
			locked = false
			c.sending.Unlock()
		}
	}
	return c
}

// begin prepares the connection for a request.
func (c *trimmingConn) begin(r *http.Request) {
	c.hasBody.Store(r.Body != nil)
	if r.Body != nil && c.upload.Load() == nil {
		trace := httptrace.ContextClientTrace(r.Context()) // the reverse proxy makes one for each request
		trace.WroteHeaders, trace.WroteRequest = c.beginBody, c.endBody
	}
	c.written.Store(false)
	c.answered.Store(false)
	if r.Context().Value(paddedKey{}) != nil {
		c.from = len(r.Method + " ")
		c.to = c.from + len(pathPadding)
	}
}

// Close leaves the connection to its upload if a response has come early. It waits for a body from memory.
func (c *trimmingConn) Close() error {
	if !c.closing.Swap(true) {
		close(c.released)
	}
	if u := c.upload.Load(); u != nil && u.sending.Err() == nil && c.answered.Load() {
		return nil
	}
	if c.hasBody.Load() && c.answered.Load() {
		_ = c.SetWriteDeadline(time.Now().Add(lingerTimeout)) // fails on a closed socket only
		c.sending.Lock()
		defer c.sending.Unlock()
	}
	return c.Conn.Close()
}

func (c *trimmingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.answered.Store(true)
	} else if u := c.upload.Load(); u != nil && err != nil {
		u.applicationLeft()
	}
	return n, err
}

func (c *trimmingConn) Write(p []byte) (int, error) {
	from, to := min(c.from, len(p)), min(c.to, len(p))
	c.from, c.to = c.from-from, c.to-to
	rest := p
	if to > 0 {
		rest = slices.Concat(p[:from], p[to:])
	}
	n, err := c.Conn.Write(rest)
	if n > 0 {
		c.written.Store(true)
	}
	if u := c.upload.Load(); u != nil {
		u.wrote(err)
	}
	if err != nil && c.hasBody.Load() {
		<-c.released // the application may have answered before it closed, and net/http would drop that answer
	}
	if err != nil {
		return n, err
	}
	return len(p), nil
}
