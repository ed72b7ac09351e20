// SPDX-License-Identifier: Apache-2.0

package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

// chanListener hands the API's connections to an HTTP server.
type chanListener struct {
	conns chan net.Conn
	done  chan struct{}
}

func (l *chanListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}
func (l *chanListener) Close() error   { return nil }
func (l *chanListener) Addr() net.Addr { return &net.TCPAddr{} }

// TestKeepAlive sends many requests over one connection, as providers do with logouts: none is lost.
func TestKeepAlive(t *testing.T) {
	const requests = 200
	api := &chanListener{conns: make(chan net.Conn), done: make(chan struct{})}
	r := echoRig(t, func(r *rig, _ *Config) { r.agent.API = func(conn *tls.Conn) { api.conns <- conn } })
	var accepted, served atomic.Int32
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if b, err := io.ReadAll(r.Body); err == nil && string(b) == "logout_token=x" {
				served.Add(1)
			}
			fmt.Fprint(w, "ok")
		}),
		ConnState: func(_ net.Conn, s http.ConnState) {
			if s == http.StateNew {
				accepted.Add(1)
			}
		},
	}
	done := make(chan error, 1)
	go func() { done <- server.Serve(api) }()
	t.Cleanup(func() {
		close(api.done)
		<-done
		_ = server.Shutdown(context.Background())
	})

	config := r.tlsConfig()
	config.ServerName = "agent.test"
	transport := &http.Transport{TLSClientConfig: config}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: patience}
	for i := range requests {
		res, err := client.Post("https://"+r.addrs["gateway"]+"/logout", "application/x-www-form-urlencoded", strings.NewReader("logout_token=x"))
		if err != nil {
			t.Fatalf("request %d: %v", i, err)
		}
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
	}
	if served.Load() != requests || accepted.Load() != 1 {
		t.Errorf("%d of %d requests came, over %d connections", served.Load(), requests, accepted.Load())
	}
}
