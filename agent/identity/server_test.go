// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/internal/client"
	"github.com/curfew-proxy/curfew/test/kit/fakeprovider"
	"github.com/curfew-proxy/curfew/test/kit/selfsigned"
)

// server serves the sign-in API over TLS, as the agent does.
type server struct {
	*rig
	addr     client.Address
	listener net.Listener
	cert     tls.Certificate
	roots    *x509.CertPool
	home     string // of the client
}

// listen opens the port of a server: providers must know the callback before it is served.
func listen(t *testing.T) *server {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() }) // it may be closed already
	addr, err := client.ParseAddress(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	s := &server{addr: addr, listener: l, home: t.TempDir(), cert: selfsigned.Certificate(t, "127.0.0.1"), roots: x509.NewCertPool()}
	s.roots.AddCert(s.cert.Leaf)
	return s
}

func (s *server) url(path string) string { return "https://" + s.addr.String() + path }

// serve serves a rig until the test ends.
func (s *server) serve(t *testing.T, r *rig) *server {
	t.Helper()
	s.rig = r
	web := &http.Server{Handler: r, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug), TLSConfig: &tls.Config{
		Certificates: []tls.Certificate{s.cert}, ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS13,
	}}
	var running sync.WaitGroup
	running.Go(func() {
		if err := web.ServeTLS(s.listener, "", ""); !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	t.Cleanup(func() { _ = web.Close(); running.Wait() })
	return s
}

// connect returns the client's view of the agent, as `curfew login --fingerprint` does.
func (s *server) connect(t *testing.T) *client.Agent {
	t.Helper()
	fingerprint := api.FingerprintOf(s.cert.Leaf)
	c, err := client.Connect(t.Context(), client.Config{Home: s.home, Agent: s.addr, Fingerprint: &fingerprint})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// caller sends requests to the sign-in API with a client key of its own.
type caller struct {
	t      *testing.T
	server *server
	key    *client.Key
	cert   tls.Certificate
}

func newCaller(t *testing.T, s *server) *caller {
	t.Helper()
	key, err := client.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return &caller{t: t, server: s, key: key, cert: key.Certificate()}
}

// send sends a request with the caller's certificate, or without one if c has no key.
func (c *caller) send(method, path, body string, header http.Header) (*http.Response, error) {
	c.t.Helper()
	config := &tls.Config{RootCAs: c.server.roots}
	if c.key != nil {
		config.Certificates = []tls.Certificate{c.cert}
	}
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.server.url(path), bytes.NewReader([]byte(body)))
	if err != nil {
		c.t.Fatal(err)
	}
	if header != nil {
		req.Header = header
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: config}).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	resp.Body = io.NopCloser(bytes.NewReader(b))
	return resp, err
}

// call sends a request, and stores the answer in out. It returns the status and the error code, if there is one.
func (c *caller) call(method, path string, in, out any) (status int, code string) {
	c.t.Helper()
	resp, err := c.send(method, path, fakeprovider.JSON(c.t, in), http.Header{"Content-Type": {"application/json"}})
	if err != nil {
		c.t.Fatal(err)
	}
	var e api.Error
	if resp.StatusCode >= 300 {
		out = &e
	}
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil {
		c.t.Fatalf("%s %s answered %s: %v", method, path, resp.Status, err)
	}
	return resp.StatusCode, e.Code
}

func (c *caller) begin() api.LoginStarted {
	c.t.Helper()
	var started api.LoginStarted
	if status, code := c.call("POST", api.PathLogin, loginRequest, &started); code != "" {
		c.t.Fatalf("login: %d %s", status, code)
	}
	return started
}

func (c *caller) complete(code string) (int, string) {
	c.t.Helper()
	return c.call("POST", api.PathLoginComplete, api.LoginComplete{Code: code}, &api.Session{})
}

// noProviders returns an empty list of providers.
func noProviders(t *testing.T) *openid.Providers { return fakeprovider.Connect(t) }
