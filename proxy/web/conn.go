// SPDX-License-Identifier: Apache-2.0

package web

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/net/h2limit"
	"github.com/curfew-proxy/curfew/internal/session"
)

// conn is the connection of a browser or a program. It implements session.Relay.
type conn struct {
	*tls.Conn
	tcp       *net.TCPConn // below Conn
	state     tls.ConnectionState
	key       *session.Key // of the client's certificate, or nil
	server    *Server      // that took it, also if its successor serves it
	gateway   Gateway
	upstreams *pool
	tokens    tokenCache
	uploads   transfer // of watched pages, which can send one file in many requests
	once      sync.Once
	leaving   atomic.Bool   // Goodbye has taken over the connection
	left      chan struct{} // closed when Goodbye is done
	streaming atomic.Bool   // an HTTP/2 stream is open
	uploading atomic.Bool   // the body of the present HTTP/1.1 request is incomplete
	answered  atomic.Bool   // the response to that request is complete: see upload.end
	cutShort  atomic.Bool   // that body was accepted, but will not reach the application
	writes    atomic.Uint64 // counts the writes that have begun
	switched  atomic.Bool   // the application has agreed to another protocol
	dismissed atomic.Bool   // a response has said that it is the last: see Server.CloseAfterRequests

	streams     *h2limit.Conn             // nil without HTTP/2
	idleSince   atomic.Pointer[time.Time] // nil while it has a request
	owner       atomic.Pointer[person]    // nil until a request is authorized
	firstStream atomic.Bool               // the next HTTP/2 request is the first since the connection was idle

	mu        sync.Mutex // held during writes, and guards the fields below
	answering bool       // a part of the response to the present HTTP/1.1 request was written
	hijacked  bool       // the connection has changed to another protocol
	frames    *frames    // that protocol is websocket
}

func newConn(s *Server, tls *tls.Conn, tcp *net.TCPConn, g Gateway) *conn {
	c := &conn{Conn: tls, server: s, tcp: tcp, state: tls.ConnectionState(), gateway: g, left: make(chan struct{})}
	if certs := c.state.PeerCertificates; len(certs) > 0 {
		c.key = new(session.KeyOf(certs[0]))
	}
	c.upstreams = newPool(g, c)
	c.resetOnClose()
	return c
}

// resetOnClose makes the socket's close send a reset. So no response looks complete if this process dies.
func (c *conn) resetOnClose() {
	_ = c.tcp.SetLinger(0) // fails on a closed socket only
}

// deliverOnClose undoes resetOnClose. Without it, a close drops the data that the browser has not received yet.
func (c *conn) deliverOnClose() {
	_ = c.tcp.SetLinger(-1) // fails on a closed socket only
}

// application returns the settings for a request. After a reload, it gives up the upstream connections: the
// application may have moved.
func (c *conn) application() *Application {
	app, reloaded := c.gateway.Application()
	if reloaded {
		c.upstreams.retire()
	}
	return &app
}

func (c *conn) Read(p []byte) (int, error) {
	if c.answered.Load() {
		return 0, errAnswered
	}
	n, err := c.Conn.Read(p)
	if a, keepAlives := c.gateway.Activity(); keepAlives && n > 0 {
		a.NoteUse()
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.gateway.ClientEnded(err, c.switched.Load())
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaving.Load() {
		return 0, net.ErrClosed
	}
	c.writes.Add(1)
	n, err := c.Conn.Write(p)
	c.answering = !c.http2()
	if c.frames != nil {
		c.frames.follow(p[:n])
	}
	return n, err
}

// changed is called by the HTTP server.
func (c *conn) changed(state http.ConnState) {
	switch state {
	case http.StateIdle:
		c.idleSince.Store(new(time.Now()))
	case http.StateActive:
		c.idleSince.Store(nil)
	}

	if c.http2() { // without the lock: the server must go on reading while a write waits
		c.streaming.Store(state == http.StateActive)
		c.firstStream.Store(state == http.StateActive)
		return
	}
	if state != http.StateIdle && state != http.StateHijacked {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answering, c.hijacked = false, state == http.StateHijacked
}

// upgraded is called before the response that changes to another protocol is written.
func (c *conn) upgraded(protocol string) {
	c.switched.Store(true)

	c.mu.Lock()
	defer c.mu.Unlock()
	if strings.EqualFold(protocol, "websocket") {
		c.frames = &frames{}
	}
}

// Close implements net.Conn. With HTTP/2, requests can still be under way.
func (c *conn) Close() error {
	if c.leaving.Load() {
		<-c.left
	}
	c.once.Do(func() {
		c.linger()
		c.deliverOnClose()
		_ = c.Conn.Close() // the peer may be gone
		c.upstreams.close()
		c.gateway.Closed(c.ownReason())
	})
	return nil
}

// ownReason returns why the HTTP server ends the connection, or "". That server leaves upgraded ones open.
func (c *conn) ownReason() session.Reason {
	idleSince := c.idleSince.Load()
	switch {
	case c.dismissed.Load(), c.server.draining.Load() && !c.switched.Load():
		return session.ReasonDrain
	case idleSince != nil && time.Since(*idleSince) >= idleTimeout:
		return session.ReasonKeepAlive
	}
	return ""
}

// Abort implements session.Relay.
func (c *conn) Abort() {
	c.resetOnClose()
	_ = c.tcp.Close()
}

// Goodbye implements session.Relay. A websocket ends with a reason. A connection between two requests ends in order, and so does one with a
// request that has no answer yet: browsers repeat that, and then see a page that says why. A response that is cut never looks complete.
// So an HTTP/2 connection with an open stream is reset. So is a tunnel: "curfew connect" then finds the reason.
func (c *conn) Goodbye(why error, done func(told bool)) bool {
	if !c.mu.TryLock() { // a write waits for a browser that does not read
		return false
	}
	defer c.mu.Unlock()
	if c.streaming.Load() || c.tunnel() && !c.hijacked {
		return false
	}
	if c.leaving.Load() || c.answering && !c.hijacked || c.hijacked && (c.frames == nil || !c.frames.between()) {
		return false
	}
	var message []byte
	if c.hijacked {
		message = closeMessage(c.gateway.Explain(why))
	}
	c.leaving.Store(true)
	go func() {
		c.upstreams.stopDialing()
		told := c.gateway.SendGoodbye(func() error {
			if _, err := c.Conn.Write(message); err != nil {
				return err
			}
			return c.CloseWrite()
		})
		c.deliverOnClose()
		_ = c.tcp.Close() // the HTTP server notices that, and calls Close
		close(c.left)
		done(told)
	}()
	return true
}
