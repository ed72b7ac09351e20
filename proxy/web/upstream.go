// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http/httputil"
	"strings"
)

// rewrite prepares a request for the application.
func rewrite(r *httputil.ProxyRequest) {
	keepTarget(r)
	out := r.Out
	out.URL.Scheme, out.URL.Host = "http", "application" // the transport knows one address only
	// In HTTP/2 (h2c), the browser could send identity headers.
	upgrade := out.Header.Get("Upgrade")
	known := strings.EqualFold(upgrade, "websocket") || upgrade == spdyUpgrade && userOf(r.In).cluster != nil
	if r.In.ContentLength != 0 || !known {
		out.Header.Del("Connection")
		out.Header.Del("Upgrade")
	}
	setHeaders(r)
}
