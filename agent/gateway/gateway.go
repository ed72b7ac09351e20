// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Package gateway serves HTTP to untrusted clients on connections that the proxy hands over: the sign-in API, and
// logouts and events from providers. It limits the number and duration of requests, and reserves slots for requests
// that terminate sessions. It doesn't interpret the requests.
package gateway

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/bearer"
	"github.com/curfew-proxy/curfew/internal/net/quota"
)

const maxHeaderBytes = 64 << 10 // a sign-in carries an address of 16 KiB, percent-encoded

// Limits of an HTTP/2 connection.
const (
	maxStreams    = 100
	maxFrame      = 16 << 10
	receiveBuffer = 256 << 10 // for the bodies of all requests; one of them can take half
)

// Config of a Server.
type Config struct {
	Addr    net.Addr // the address of the gateway
	Handler http.Handler
	// Revokes reports whether a request can end sessions: such requests have slots of their own, and may come over
	// TLS 1.2.
	Revokes func(*http.Request) bool
	// Misdirected reports whether a Host header names a host that other connections serve.
	Misdirected func(host string) bool
	Log         *slog.Logger
	HealthCheck HealthCheck // may be nil
}

// Server serves the connections that it is given.
type Server struct {
	Config
	listener *listener
	retired  atomic.Bool
}

// New returns a Server. Run must run for anything to be answered.
func New(c Config) *Server { return &Server{Config: c, listener: newListener(c.Addr)} }

// Take serves a connection after its TLS handshake. It closes the connection if there is no slot for it.
func (s *Server) Take(c *tls.Conn) { s.listener.take(c) }

// CloseAfterRequests makes the next request on each connection its last one.
func (s *Server) CloseAfterRequests() { s.retired.Store(true) }

// Run serves until ctx is done. Then requests that end sessions get two seconds, and others 0.4.
func (s *Server) Run(ctx context.Context) error {
	return serveUntilDone(ctx, s.listener, s.httpServer(), s.Log, s.listener.revoking)
}

func (s *Server) httpServer() *http.Server {
	server := &http.Server{
		Handler:     s.listener.assignSlots(http.HandlerFunc(s.checkHost), s.Revokes),
		ConnState:   func(c net.Conn, state http.ConnState) { s.listener.connState(unwrap(c), state) },
		ConnContext: withConn,
	}
	enableHTTP2(server)
	return server
}

// checkHost passes a request on unless it is for a web application. With HTTP/2, browsers try one connection for all
// hosts of its certificate. After status 421, they open another one. They always send a server name,
// so a health check without one may have any host.
func (s *Server) checkHost(w http.ResponseWriter, r *http.Request) {
	if s.retired.Load() {
		w.Header().Set("Connection", "close")
	}
	misdirected := s.Misdirected(r.Host)
	if (!misdirected || r.TLS != nil && r.TLS.ServerName == "") && s.HealthCheck.answer(w, r) {
		return
	}
	if misdirected {
		http.Error(w, "this connection is not for web applications", http.StatusMisdirectedRequest)
		return
	}
	s.checkVersion(w, r)
}

// checkVersion passes a request on if its version of TLS is good enough. A provider's order to end sessions must not be
// lost because the sender is old, and neither must a program's. Sign-ins give out cookies and codes, and need client certificates.
func (s *Server) checkVersion(w http.ResponseWriter, r *http.Request) {
	if r.TLS != nil && r.TLS.Version < tls.VersionTLS13 && !s.Revokes(r) && !isFromProgram(r) {
		w.Header().Set("Connection", "close")
		refuse(w, http.StatusForbidden, api.Error{Code: api.CodeForbidden,
			Message: "this page requires TLS 1.3: TLS 1.2 is only allowed for bearer tokens, SCIM, signals, and logouts"})
		return
	}
	s.Handler.ServeHTTP(w, r)
}

func isFromProgram(r *http.Request) bool {
	_, isBearer := bearer.Token(r)
	return isBearer && strings.HasPrefix(r.URL.Path, api.PathAdmin+"v1/")
}

// refuse responds with an error in the format of the API.
func refuse(w http.ResponseWriter, status int, e api.Error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(e) // the client may be gone
}

// Serve runs an HTTP server with limits for strangers, until ctx is done. Requests that are then under way get two seconds.
func Serve(ctx context.Context, l net.Listener, server *http.Server, log *slog.Logger) error {
	return serveUntilDone(ctx, l, server, log, func() bool { return true })
}

// serveUntilDone is Serve with an argument for shutDown.
func serveUntilDone(ctx context.Context, l net.Listener, server *http.Server, log *slog.Logger,
	important func() bool) error {
	limitTimes(server)
	server.MaxHeaderBytes = maxHeaderBytes
	server.ErrorLog = slog.NewLogLogger(log.Handler(), slog.LevelDebug)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		<-ctx.Done()
		shutDown(server, important)
	}()
	if tcp, ok := l.(*net.TCPListener); ok { // the proxy has checked the connections that it hands over
		l = reserveListener{tcp}
	}
	err := server.Serve(l)
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve %s: %w", l.Addr(), err)
	}
	<-stopped
	return nil
}

// KeepReserve returns the listener that Serve would use, for callers that wrap it.
func KeepReserve(l *net.TCPListener) net.Listener { return reserveListener{l} }

// reserveListener closes new connections whose descriptors belong to the reserve.
type reserveListener struct{ *net.TCPListener }

func (l reserveListener) Accept() (net.Conn, error) {
	for {
		c, err := l.AcceptTCP()
		if err != nil {
			return nil, err
		}
		if quota.CheckConn(c, quota.Service) == nil {
			return c, nil
		}
		_ = c.Close() // nothing was sent
	}
}
