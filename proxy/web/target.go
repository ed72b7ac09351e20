// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
)

// rawPath returns the path of a request as the browser sent it. EscapedPath alone encodes the whole path anew if it has
// a byte such as "|", and so turns %2F into a slash.
func rawPath(u *url.URL) string { return cmp.Or(u.RawPath, u.EscapedPath()) }

// rawTarget returns the path and the query of a request as the browser sent them.
func rawTarget(u *url.URL) string {
	if u.RawQuery == "" && !u.ForceQuery {
		return rawPath(u)
	}
	return rawPath(u) + "?" + u.RawQuery
}

// pathPadding is put before a path that net/http cannot write. It does not change what the path means.
const pathPadding = "/."

// paddedKey marks the context of a request whose path has pathPadding.
type paddedKey struct{}

// keepTarget makes the application get the path and the query byte for byte.
func keepTarget(r *httputil.ProxyRequest) {
	u := r.Out.URL
	u.RawQuery = r.In.URL.RawQuery // ReverseProxy has dropped the parameters that it cannot parse
	switch path := rawPath(u); {
	case path == u.EscapedPath():
	case !strings.HasPrefix(path, "//"):
		u.Opaque = path
	default: // net/http would write this Opaque as the URL of another host
		u.Opaque = pathPadding + path
		r.Out = r.Out.WithContext(context.WithValue(r.Out.Context(), paddedKey{}, true))
	}
}

// trimmingConn is an upstream connection that can remove pathPadding from the next request line.
type trimmingConn struct {
	net.Conn
	from, to int // the bytes to leave out, counted from the next write; set only between requests

	written, answered atomic.Bool // a byte of the present request, and of its response, has passed

	upload atomic.Pointer[upload] // nil unless the request has one
}

// begin prepares the connection for a request.
func (c *trimmingConn) begin(r *http.Request) {
	c.written.Store(false)
	c.answered.Store(false)
	if r.Context().Value(paddedKey{}) != nil {
		c.from = len(r.Method + " ")
		c.to = c.from + len(pathPadding)
	}
}

// Close leaves the connection to its upload if a response has come early.
func (c *trimmingConn) Close() error {
	if u := c.upload.Load(); u != nil && u.sending.Err() == nil && c.answered.Load() {
		return nil
	}
	return c.Conn.Close()
}

func (c *trimmingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.answered.Store(true)
	}
	return n, err
}

func (c *trimmingConn) Write(p []byte) (int, error) {
	from, to := min(c.from, len(p)), min(c.to, len(p))
	c.from, c.to = c.from-from, c.to-to
	rest := p
	if to > 0 {
		rest = slices.Concat(p[:from], p[to:])
	}
	n, err := c.Conn.Write(rest)
	if n > 0 {
		c.written.Store(true)
	}
	if u := c.upload.Load(); u != nil {
		u.wrote(err)
	}
	if err != nil {
		return n, err
	}
	return len(p), nil
}
