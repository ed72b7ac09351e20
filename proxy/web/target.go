// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"context"
	"net/http/httputil"
	"net/url"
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
