// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"context"
	"net"
	"net/http"
	"testing"
)

// ServeHTTP leads the requests of http.DefaultTransport, and of later copies of it, to a handler in memory. So they
// work in simulated time. The test must not be parallel.
func ServeHTTP(t testing.TB, handler http.Handler) {
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	server := &http.Server{Handler: handler}
	go server.Serve(l)

	before := http.DefaultTransport
	http.DefaultTransport = &http.Transport{DialContext: l.dial}
	t.Cleanup(func() {
		http.DefaultTransport = before
		server.Close()
	})
}

type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close is called once, by the server.
func (l *pipeListener) Close() error {
	close(l.closed)
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
