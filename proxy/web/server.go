// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// Pages answers the requests that do not reach an application. Its methods may be called from several goroutines.
type Pages interface {
	// KeyOf returns the key of the session cookie of a request. It returns false if there is none.
	KeyOf(*http.Request) (session.Key, bool)
	// SignIn answers a request without a live session. Why says how the last session of the browser has ended, or is nil.
	SignIn(w http.ResponseWriter, r *http.Request, why error)
	// Refuse answers a request that is not forwarded.
	Refuse(w http.ResponseWriter, r *http.Request, why error)
	// Owns reports whether ServeHTTP serves a path. Applications cannot use it.
	Owns(path string) bool
	http.Handler
}

// Config of a Server. All fields are needed.
type Config struct {
	Sessions func(session.Key) (session.Session, error) // as proxy.Sessions.ByKey
	Pages    Pages
	Log      *slog.Logger
}

// Server serves web applications. It is safe for concurrent use.
type Server struct {
	Config
	http     *http.Server
	proxy    *httputil.ReverseProxy
	conns    chan net.Conn
	done     chan struct{} // closed when the server stops
	once     sync.Once
	next     atomic.Pointer[Server] // takes new connections after WindDown; or nil
	retired  atomic.Bool            // see CloseAfterRequests
	draining atomic.Bool            // Drain was called
	budgets  budgets
	uploads  budgets  // see reserveBuffer
	warned   sync.Map // see warnOnce
}

const (
	headerTimeout = 10 * time.Second
	idleTimeout   = 2 * time.Minute // browsers open a new connection without a word
	maxHeader     = 64 << 10
	// maxResponseHeader is the maximum length of the headers of a response. They are in memory, and the standard library allows 10 MB.
	maxResponseHeader = 256 << 10
)

// New returns a Server. Run must be running while it serves.
func New(c Config) *Server {
	s := &Server{Config: c, conns: make(chan net.Conn), done: make(chan struct{})}
	errorLog := slog.NewLogLogger(c.Log.Handler(), slog.LevelDebug)
	s.http = &http.Server{
		Handler: http.HandlerFunc(s.serve), ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader, ErrorLog: errorLog,
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, unwrap(c))
		},
		ConnState: func(c net.Conn, state http.ConnState) { unwrap(c).changed(state) },
	}
	enableHTTP2(s.http)
	s.proxy = &httputil.ReverseProxy{
		Rewrite: rewrite, Transport: transport{}, BufferPool: &buffers{}, ErrorHandler: s.failed, ErrorLog: errorLog,
		ModifyResponse: func(r *http.Response) error {
			if r.StatusCode == http.StatusSwitchingProtocols {
				connOf(r.Request).upgraded(r.Header.Get("Upgrade"))
			}
			connOf(r.Request).closeIfUploading(r)
			if err := s.editResponse(r); err != nil {
				return err
			}
			userOf(r.Request).upload.noteResponse(r)
			return nil
		},
	}
	return s
}

// Run serves until ctx is done.
func (s *Server) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer stop()
	if err := s.http.Serve(s); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// Take serves a browser's connection to an application. The TLS handshake must be complete. Tcp is the socket below it.
// The handshake may have negotiated "h2", or "curfew" for a tunnel, and the client may have shown a certificate.
func (s *Server) Take(tls *tls.Conn, tcp *net.TCPConn, g Gateway) {
	s.take(newConn(s, tls, tcp, g))
}

func (s *Server) take(c *conn) {
	select {
	case s.conns <- c.forServer(&s.uploads):
	case <-s.done:
		if next := s.next.Load(); next != nil {
			next.take(c)
		} else {
			_ = c.Close() // returns nil
		}
	}
}

// Accept implements net.Listener for the HTTP server.
func (s *Server) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Drain closes the connections when they are idle. It returns when ctx is done, or only connections are left that have changed to another
// protocol.
func (s *Server) Drain(ctx context.Context) {
	s.draining.Store(true)
	_ = s.http.Shutdown(ctx) // the caller sees which connections are left
}

// Close implements net.Listener. Open connections go on.
func (s *Server) Close() error {
	s.once.Do(func() { close(s.done) })
	return nil
}

// Addr implements net.Listener.
func (s *Server) Addr() net.Addr { return &net.TCPAddr{} }

type connKey struct{}

func connOf(r *http.Request) *conn { return r.Context().Value(connKey{}).(*conn) }

// failed answers a request that did not get a response from the application.
func (s *Server) failed(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() != nil || connOf(r).leaving.Load() || userOf(r).upload.isAbandoned() {
		panic(http.ErrAbortHandler) // the browser has gone, or its session has ended: without an answer, the server would say 200
	}
	w.Header().Set("Connection", "close") // no limit counts it
	s.refuse(w, r, userOf(r).app, err)
}

// buffers implements httputil.BufferPool.
type buffers struct{ pool sync.Pool }

func (b *buffers) Get() []byte {
	if p, ok := b.pool.Get().(*[]byte); ok {
		return *p
	}
	return make([]byte, 32<<10)
}

func (b *buffers) Put(p []byte) { b.pool.Put(&p) }
