// SPDX-License-Identifier: Apache-2.0

//go:build linux

package gateway

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"

	"github.com/curfew-proxy/curfew/internal/net/h2limit"
)

// http2Conn is a connection that has negotiated HTTP/2. It hides the TLS: net/http speaks HTTP/2 only on a bare
// *tls.Conn, or on a connection that seems to have none.
type http2Conn struct {
	*h2limit.Conn
	state tls.ConnectionState
}

// forServer returns a connection as the HTTP server must get it.
func forServer(c *tls.Conn) net.Conn {
	if state := c.ConnectionState(); state.NegotiatedProtocol == "h2" {
		return &http2Conn{h2limit.New(c), state}
	}
	return c
}

// unwrap undoes forServer.
func unwrap(c net.Conn) net.Conn {
	if wrapped, ok := c.(*http2Conn); ok {
		return wrapped.Conn.Conn
	}
	return c
}

type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// connOf returns the result of forServer for the connection of a request.
func connOf(r *http.Request) net.Conn { return r.Context().Value(connKey{}).(net.Conn) }

// enableHTTP2 lets a server speak HTTP/2 on an http2Conn.
func enableHTTP2(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	s.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrame,
		MaxReceiveBufferPerConnection: receiveBuffer, MaxReceiveBufferPerStream: receiveBuffer / 2,
		WriteByteTimeout: writeTimeout}
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c, ok := connOf(r).(*http2Conn); ok {
			r.TLS = &c.state
			c.Begin()
			defer c.End()
		}
		next.ServeHTTP(w, r)
	})
}
