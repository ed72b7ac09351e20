// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
)

// forwardedRequest is a forwarded HTTP request. The other node relies on it for the client's certificate.
type forwardedRequest struct {
	Method      string      `json:"method"`
	Host        string      `json:"host"`
	URI         string      `json:"uri"`
	Header      http.Header `json:"header"`
	Source      string      `json:"source"`      // host:port
	Certificate []byte      `json:"certificate"` // of the client, DER; may be empty
	Body        []byte      `json:"body"`
}

// forwardedAnswer is the answer to a forwarded request.
type forwardedAnswer struct {
	Status int         `json:"status"`
	Header http.Header `json:"header"`
	Body   []byte      `json:"body"`
}

// maxForwardedBody is the maximum length of a request about a sign-in: the answer of a SAML provider that a browser
// posts.
const maxForwardedBody = 512 << 10

// forwardedHeaders are the headers that the handlers of sign-ins read.
var forwardedHeaders = []string{"Cookie", "Content-Type", "Accept", "Origin", "Sec-Fetch-Site", "Sec-Fetch-Dest",
	"Sec-Fetch-Mode"}

// requestOf reads the body of a request.
func requestOf(r *http.Request) (f forwardedRequest, err error) {
	f = forwardedRequest{Method: r.Method, Host: r.Host, URI: r.URL.RequestURI(), Header: http.Header{}, Source: r.RemoteAddr}
	for _, name := range forwardedHeaders {
		if values := r.Header.Values(name); len(values) > 0 {
			f.Header[name] = values
		}
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		f.Certificate = r.TLS.PeerCertificates[0].Raw
	}

	f.Body, err = io.ReadAll(io.LimitReader(r.Body, maxForwardedBody+1))
	if err != nil || len(f.Body) > maxForwardedBody {
		return f, fmt.Errorf("request larger than %d bytes: %w", maxForwardedBody, io.ErrUnexpectedEOF)
	}
	return f, nil
}

func (f *forwardedRequest) toHTTP(ctx context.Context) (*http.Request, error) {
	u, err := url.ParseRequestURI(f.URI)
	if err != nil {
		return nil, err
	}
	r := &http.Request{Method: f.Method, Host: f.Host, URL: u, RequestURI: f.URI, Header: f.Header,
		RemoteAddr: f.Source, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Body: io.NopCloser(bytes.NewReader(f.Body)), ContentLength: int64(len(f.Body)),
		TLS: &tls.ConnectionState{HandshakeComplete: true}}
	if r.Header == nil {
		r.Header = http.Header{}
	}
	if len(f.Certificate) > 0 {
		cert, err := x509.ParseCertificate(f.Certificate)
		if err != nil {
			return nil, err
		}
		r.TLS.PeerCertificates = []*x509.Certificate{cert}
	}
	return r.WithContext(ctx), nil
}

func (a forwardedAnswer) check() error {
	if a.Status < 200 || a.Status > 599 {
		return fmt.Errorf("response with status %d", a.Status)
	}
	return nil
}

func (a forwardedAnswer) write(w http.ResponseWriter) {
	maps.Copy(w.Header(), a.Header)
	w.WriteHeader(a.Status)
	_, _ = w.Write(a.Body) // the client may be gone
}

// recorder is an http.ResponseWriter that keeps the answer.
type recorder struct {
	status int
	header http.Header
	body   bytes.Buffer
}

func (w *recorder) Header() http.Header         { return w.header }
func (w *recorder) Write(b []byte) (int, error) { return w.body.Write(b) }
func (w *recorder) WriteHeader(status int) {
	if w.status == 0 {
		w.status = status
	}
}
