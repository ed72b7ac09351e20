// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"net"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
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
		from := len(r.Out.Method + " ")
		r.Out = r.Out.WithContext(httptrace.WithClientTrace(r.Out.Context(), &httptrace.ClientTrace{
			GotConn: func(got httptrace.GotConnInfo) {
				c := got.Conn.(*trimmingConn)
				c.from, c.to = from, from+len(pathPadding)
			},
		}))
	}
}

// trimmingConn is an upstream connection that can remove pathPadding from the next request line.
type trimmingConn struct {
	net.Conn
	from, to int // the bytes to leave out, counted from the next write; set only between requests
}

func (c *trimmingConn) Write(p []byte) (int, error) {
	if c.to == 0 {
		return c.Conn.Write(p)
	}
	from, to := min(c.from, len(p)), min(c.to, len(p))
	c.from, c.to = c.from-from, c.to-to
	if n, err := c.Conn.Write(slices.Concat(p[:from], p[to:])); err != nil {
		return n, err
	}
	return len(p), nil
}
