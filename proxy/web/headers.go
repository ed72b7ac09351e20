// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"net/http"
	"net/http/httputil"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/internal/session"
)

// endsIn is the header with the seconds until the session ends. Applications get it with each request, and browsers shortly before the end.
const endsIn = headerPrefix + "Ends-In"

// warn tells the browser that the session ends soon.
func warn(r *http.Response) {
	if user := userOf(r.Request); user.left < session.WarnBefore {
		r.Header.Set(endsIn, seconds(user.left))
	}
}

func seconds(d time.Duration) string { return strconv.Itoa(int(d / time.Second)) }

// headerPrefix begins the headers with which an application learns who the user is.
const headerPrefix = "X-Curfew-"

// setHeaders replaces what the browser says about the user with what the proxy knows.
func setHeaders(r *httputil.ProxyRequest) {
	out, user := r.Out, userOf(r.In)
	out.Host = cmp.Or(user.app.UpstreamHost, r.In.Host)
	if user.local != "" {
		user.app.translateRequest(out.Header, user.local, out.Host)
	}
	out.Trailer = nil // some applications take it for headers
	user.app.removeForeign(out.Header)
	r.SetXForwarded()
	if user.cluster != nil {
		user.cluster.setHeaders(out.Header)
		return
	}
	removeCookies(out.Header)
	user.app.addIdentity(out.Header, user.session, user.token)
	out.Header.Set(endsIn, seconds(user.left))
	if user.app.WarningBar {
		user.bar = prepareForBar(r.In, out.Header)
	}
}

// cookiePrefix begins the names of our cookies, which an application must not see: it could use the session in the user's name.
const cookiePrefix = "__Host-curfew-"

func removeCookies(h http.Header) {
	var kept []string
	for _, line := range h["Cookie"] {
		for cookie := range strings.SplitSeq(line, ";") {
			if cookie = strings.TrimSpace(cookie); cookie != "" && !strings.HasPrefix(cookie, cookiePrefix) {
				kept = append(kept, cookie)
			}
		}
	}
	h.Del("Cookie")
	if len(kept) > 0 {
		h.Set("Cookie", strings.Join(kept, "; "))
	}
}

// protectCookies removes our cookies from a response of an application: it could give the browser a session that it knows.
func protectCookies(h http.Header) {
	if set := h["Set-Cookie"]; len(set) > 0 {
		h["Set-Cookie"] = slices.DeleteFunc(set, func(c string) bool { return strings.HasPrefix(strings.TrimLeft(c, " \t="), cookiePrefix) })
	}
}
