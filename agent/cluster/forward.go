// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// Only the node where a sign-in began can complete it. If the nodes share an address, a browser may reach another node, which forwards
// the request and the answer.

// forwarded is a forwarded HTTP request. The other node relies on it for the client's certificate.
type forwarded struct {
	Method      string      `json:"method"`
	Host        string      `json:"host"`
	URI         string      `json:"uri"`
	Header      http.Header `json:"header"`
	Source      string      `json:"source"`      // host:port
	Certificate []byte      `json:"certificate"` // of the client, DER; may be empty
	Body        []byte      `json:"body"`
}

// answered is the answer to a forwarded request.
type answered struct {
	Status int         `json:"status"`
	Header http.Header `json:"header"`
	Body   []byte      `json:"body"`
}

// maxForwardedBody is the maximum length of a request about a sign-in: the answer of a SAML provider that a browser posts.
const maxForwardedBody = 512 << 10

// forwardedHeaders are the headers that the handlers of sign-ins read.
var forwardedHeaders = []string{"Cookie", "Content-Type", "Accept", "Origin", "Sec-Fetch-Site", "Sec-Fetch-Dest",
	"Sec-Fetch-Mode"}

// NodeTag returns the tag of this node. Secrets of sign-ins begin with it, so that other nodes know where the sign-in began. It is empty for
// a nil Node.
func (n *Node) NodeTag() string {
	if n == nil {
		return ""
	}
	return shorten(n.self())
}

// Forward returns a handler that forwards requests to the node where their sign-in began. The handler here answers all other requests,
// and those from other nodes. A nil Node returns here.
func (n *Node) Forward(here http.Handler) http.Handler {
	if n == nil {
		return here
	}
	n.signIn.Store(&here)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a, ok := n.askDeputy(r); ok {
			a.write(w)
			return
		}

		node := n.nodeOf(n.cfg.NodeTagOf(r))
		if node == "" {
			here.ServeHTTP(w, r)
			return
		}
		a, err := n.askToServe(r, node)
		if err != nil {
			n.cfg.Log.Warn("the node where a sign-in began does not answer", "node", n.nameOf(node), "path", strings.SplitN(r.URL.Path, "/", 3)[1], "error", err)
			n.cfg.Unreachable(w, r)
			return
		}
		a.write(w)
	})
}

func (a *answered) write(w http.ResponseWriter) {
	for name, values := range a.Header {
		w.Header()[name] = values
	}
	w.WriteHeader(a.Status)
	_, _ = w.Write(a.Body) // the client may be gone
}

// nodeOf returns the other node with a tag, or "".
func (n *Node) nodeOf(tag string) string {
	if tag == "" || tag == n.NodeTag() {
		return ""
	}
	for _, m := range n.members.Members() {
		if shorten(m.Name) == tag {
			return m.Name
		}
	}
	return ""
}

func (n *Node) askToServe(r *http.Request, node string) (a answered, err error) {
	f := forwarded{Method: r.Method, Host: r.Host, URI: r.URL.RequestURI(), Header: http.Header{}, Source: r.RemoteAddr}
	for _, name := range forwardedHeaders {
		if values := r.Header.Values(name); len(values) > 0 {
			f.Header[name] = values
		}
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		f.Certificate = r.TLS.PeerCertificates[0].Raw
	}
	if f.Body, err = io.ReadAll(io.LimitReader(r.Body, maxForwardedBody+1)); err != nil || len(f.Body) > maxForwardedBody {
		return a, fmt.Errorf("request of over %d bytes: %w", maxForwardedBody, io.ErrUnexpectedEOF)
	}
	request, err := json.Marshal(f)
	if err != nil {
		return a, err
	}
	answer, err := n.ask(r.Context(), node, askForward, request)
	if err != nil {
		return a, err
	}
	if err := json.Unmarshal(answer, &a); err != nil || a.Status < 200 || a.Status > 599 {
		return a, fmt.Errorf("answer with status %d: %w", a.Status, err)
	}
	return a, nil
}

// serveForwarded answers a forwarded request, if it is about a sign-in that began, or may begin, at this node.
func (n *Node) serveForwarded(ctx context.Context, request []byte) ([]byte, error) {
	var f forwarded
	if err := json.Unmarshal(request, &f); err != nil {
		return nil, fmt.Errorf("forwarded request: %w", err)
	}
	r, err := f.request(ctx)
	if err != nil {
		return nil, fmt.Errorf("forwarded request: %w", err)
	}
	here := n.signIn.Load()
	if here == nil || n.cfg.NodeTagOf(r) != n.NodeTag() && !n.servesAsDeputy(r) {
		return nil, errors.New("forwarded request: the sign-in did not begin at this node")
	}
	w := &recorder{header: http.Header{}}
	(*here).ServeHTTP(w, r)
	return json.Marshal(answered{Status: max(w.status, http.StatusOK), Header: w.header, Body: w.body.Bytes()})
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

func (f *forwarded) request(ctx context.Context) (*http.Request, error) {
	u, err := url.ParseRequestURI(f.URI)
	if err != nil {
		return nil, err
	}
	r := &http.Request{Method: f.Method, Host: f.Host, URL: u, RequestURI: f.URI, Header: f.Header, RemoteAddr: f.Source, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Body: io.NopCloser(bytes.NewReader(f.Body)), ContentLength: int64(len(f.Body)), TLS: &tls.ConnectionState{HandshakeComplete: true}}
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
