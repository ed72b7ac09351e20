// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/quota"
)

// ordinaryLimits limits all other connections. Each is a stranger's.
var ordinaryLimits = quota.Limits{Total: 1024, PerSource: 256, Grace: 100 * time.Millisecond}

// revocationLimits limits connections with a request that ends sessions. A provider may send a thousand at once from one address.
var revocationLimits = quota.Limits{Total: 1024, PerSource: 1024, Grace: time.Second}

// listener hands connections that the proxy accepted to an HTTP server.
//
// The purpose of a request is known only when its header has been read. Until then, all connections share the ordinary slots,
// and a new one gets a slot from the network that holds most. A connection with a request that ends sessions then moves to the
// slots that other requests cannot use.
//
// A connection holds a slot for each request under way, and at least one. So HTTP/2 gives a stranger no more requests
// than HTTP/1.1. A connection that loses a slot is closed.
type listener struct {
	addr  net.Addr
	conns chan net.Conn

	ordinary, revocations *quota.Slots[*tls.Conn]

	mu   sync.Mutex // also guards the seats
	held map[net.Conn]*seat

	once   sync.Once
	closed chan struct{}
}

func newListener(addr net.Addr) *listener {
	return &listener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{}), held: map[net.Conn]*seat{},
		ordinary: quota.NewSlots[*tls.Conn](ordinaryLimits, nil), revocations: quota.NewSlots[*tls.Conn](revocationLimits, nil)}
}

func (l *listener) take(c *tls.Conn) {
	s := &seat{conn: c}
	l.mu.Lock()
	evicted, ok := s.growLocked(l.ordinary, 1)
	if ok {
		l.held[c] = s
	}
	l.mu.Unlock()
	closeNow(evicted...)
	if !ok {
		closeNow(c)
		return
	}
	select {
	case l.conns <- forServer(c):
	case <-l.closed:
		l.leave(c)
		closeNow(c)
	}
}

// begin gives a request its slot, and moves its connection to the slots for such requests. The caller must call end
// after the request. It returns nil if there is no slot.
func (l *listener) begin(c net.Conn, revokes bool) (end func()) {
	var evicted []*tls.Conn
	defer func() { closeNow(evicted...) }() // after the lock was released
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.held[c]
	if s == nil { // closed
		return nil
	}
	of, revoking := l.ordinary, 0
	if revokes {
		revoking = 1
	}
	if s.revoking+revoking > 0 {
		of = l.revocations
	}
	evicted, ok := s.growLocked(of, s.requests+1)
	if !ok {
		return nil
	}
	s.requests, s.revoking = s.requests+1, s.revoking+revoking
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		s.requests, s.revoking = s.requests-1, s.revoking-revoking
		s.shrinkLocked()
	}
}

func (l *listener) leave(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.held[c]; s != nil {
		s.closed = true
		s.shrinkLocked()
		delete(l.held, c)
	}
}

// closeNow closes connections without close_notify: a peer that does not read could delay that.
func closeNow(conns ...*tls.Conn) {
	for _, c := range conns {
		_ = c.NetConn().Close() // it may be closed already
	}
}

// connState is http.Server.ConnState. A connection that is used again counts as new, so that idle ones give way first.
func (l *listener) connState(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateActive:
		l.mu.Lock()
		defer l.mu.Unlock()
		if s := l.held[c]; s != nil {
			s.slots[0].Renew()
		}
	case http.StateClosed, http.StateHijacked:
		l.leave(c)
	}
}

// assignSlots moves each connection to the slots for its request.
func (l *listener) assignSlots(next http.Handler, revokes func(*http.Request) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		end := l.begin(unwrap(connOf(r)), revokes(r))
		switch {
		case end == nil && r.ProtoMajor == 2:
			panic(http.ErrAbortHandler) // resets the stream; an answer could wait for the client
		case end == nil:
			w.Header().Set("Connection", "close")
			w.Header().Set("Retry-After", "1")
			refuse(w, http.StatusServiceUnavailable, api.Error{Code: api.CodeUnavailable,
				Message: "too many requests are in progress"})
			return
		}
		defer end()
		next.ServeHTTP(w, r)
		if r.ProtoMajor == 2 {
			_ = http.NewResponseController(w).Flush() // waits for a client that does not read; fails if it has gone
		}
	})
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }
