// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
)

// An old process has accepted some HTTP connections. It lets the new one answer their next request, and closes them.

// maxForwardedBody is more than any handler takes, in bytes.
const maxForwardedBody = 2 << 20

type httpRequest struct {
	Target                    Target
	Method, URI, Host, Source string
	Header                    http.Header
	Body                      []byte

	TLSVersion   uint16 // zero without TLS
	ServerName   string
	Certificates [][]byte // whose key the client has proved
}

type httpResponse struct {
	Status int // zero: the handler has aborted it
	Header http.Header
	Body   []byte
}

// describeRequest leaves out the body.
func describeRequest(r *http.Request) httpRequest {
	m := httpRequest{Method: r.Method, URI: r.RequestURI, Host: r.Host, Source: r.RemoteAddr, Header: r.Header}
	if r.TLS != nil {
		m.TLSVersion, m.ServerName = r.TLS.Version, r.TLS.ServerName
		for _, c := range r.TLS.PeerCertificates {
			m.Certificates = append(m.Certificates, c.Raw)
		}
	}
	return m
}

func (m *httpRequest) request(ctx context.Context) (*http.Request, error) {
	target, err := url.ParseRequestURI(m.URI)
	if err != nil {
		return nil, err
	}
	r := &http.Request{Method: m.Method, URL: target, RequestURI: m.URI, Host: m.Host, RemoteAddr: m.Source,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{},
		Body: io.NopCloser(bytes.NewReader(m.Body)), ContentLength: int64(len(m.Body))}
	maps.Copy(r.Header, m.Header)
	if m.TLSVersion != 0 {
		r.TLS = &tls.ConnectionState{HandshakeComplete: true, Version: m.TLSVersion, ServerName: m.ServerName}
		for _, raw := range m.Certificates {
			c, err := x509.ParseCertificate(raw)
			if err != nil {
				return nil, err
			}
			r.TLS.PeerCertificates = append(r.TLS.PeerCertificates, c)
		}
	}
	return r.WithContext(ctx), nil
}

// forward lets the new process answer a request.
func (n *successor) forward(t Target, w http.ResponseWriter, r *http.Request) {
	n.busy.Add(1)
	defer n.busy.Add(-1)
	defer n.used.Store(true)
	m := describeRequest(r)
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxForwardedBody))
	var answer httpResponse
	if m.Target, m.Body = t, body; err == nil {
		err = n.link.call(r.Context(), kindHTTP, m, &answer)
	}
	if err != nil || answer.Status == 0 {
		panic(http.ErrAbortHandler)
	}
	maps.Copy(w.Header(), answer.Header)
	w.Header().Set("Connection", "close")
	w.WriteHeader(answer.Status)
	_, _ = w.Write(answer.Body) // the client may be gone
}

// answerHTTP serves a request of an old process. It returns nil if the door stays closed until instead is.
func (s *Switch) answerHTTP(m *httpRequest, instead <-chan struct{}) (answer any) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r, err := m.request(ctx)
	if err != nil || m.Target >= targets || s.handlers[m.Target] == nil {
		return httpResponse{}
	}
	defer func() {
		if why := recover(); why != nil {
			if answer = (httpResponse{}); why != http.ErrAbortHandler { //nolint:errorlint // as in net/http
				s.cfg.Log.Error("panic in a request", "path", r.URL.Path, "panic", why)
			}
		}
	}()
	w := &recorder{httpResponse: httpResponse{Header: http.Header{}}, end: cancel}
	if !s.doorOf(m.Target).serve(s.handlers[m.Target], w, r, instead) {
		return nil
	}
	w.Status = cmp.Or(w.Status, http.StatusOK)
	return w.httpResponse
}

// recorder keeps a response. It ends a stream after its first part, and tells the client to ask again.
type recorder struct {
	httpResponse
	end context.CancelFunc
}

func (w *recorder) Header() http.Header { return w.httpResponse.Header }

func (w *recorder) WriteHeader(status int) { w.Status = cmp.Or(w.Status, status) }

func (w *recorder) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	w.Body = append(w.Body, p...)
	return len(p), nil
}

// Flush and the deadlines are for http.ResponseController.
func (w *recorder) Flush() {
	w.Header().Set(http.TrailerPrefix+api.TrailerAskAgain, "1")
	w.end()
}

func (w *recorder) SetReadDeadline(time.Time) error { return nil }

func (w *recorder) SetWriteDeadline(time.Time) error { return nil }
