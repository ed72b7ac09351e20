// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/tunnel/tunnelhello"
)

// tunnel reports whether the client is "curfew connect". It passes on what a program sends to a local port.
func (c *conn) tunnel() bool { return tunnelhello.IsProtocol(c.state.NegotiatedProtocol) }

// credential returns the key of a request's session, or nil, and the answer for the case that no such session lives.
// A cookie comes before a certificate. In a tunnel, only the certificate counts: all local ports share their cookies.
func (s *Server) credential(c *conn, r *http.Request) (_ *session.Key, signIn func(why error) http.HandlerFunc) {
	signIn = func(why error) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { s.Pages.SignIn(w, r, why) }
	}
	if !c.tunnel() {
		if key, ok := s.Pages.KeyOf(r); ok {
			return &key, signIn
		}
	}
	if c.key == nil {
		return nil, signIn
	}
	return c.key, func(why error) http.HandlerFunc {
		return adviseSignIn(c.gateway.Explain(why))
	}
}

// adviseSignIn returns the answer to a program whose key has no session. "curfew connect" looks for the advice, so a
// header repeats it for HEAD requests.
func adviseSignIn(reason string) http.HandlerFunc {
	const advice = `Sign in with "curfew login".`

	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Curfew-Hint", advice)
		text(http.StatusUnauthorized, reason+"\n"+advice)(w, r)
	}
}

// publicHost returns the Host header that a browser would send on this connection.
func (c *conn) publicHost(app *Application) string {
	_, port, err := net.SplitHostPort(c.LocalAddr().String())
	if app.Port != 0 {
		port = strconv.Itoa(app.Port)
	}
	if err != nil || port == "443" {
		return app.Host
	}
	return app.Host + ":" + port
}

// fromWebPage reports whether a request in a tunnel can be a browser's. Any page can make a browser send requests to a
// local port, so no browser is served there. It relies on headers that a page can neither set nor remove.
func fromWebPage(r *http.Request) bool {
	has := func(name string) bool { return r.Header[name] != nil }
	fixed := hasFixedHost(r)
	switch {
	case has("Sec-Fetch-Site"):
		return true
	case has("Origin") && !(fixed && r.Header.Get("Origin") == "http://"+r.Host): // as websocket libraries send it
		return true
	case !has("Accept-Encoding") || !has("Connection"): // browsers always send both; curl and git do not
		return false
	}
	// Browsers send no Sec-Fetch-Site to plain HTTP outside loopback. A page can change User-Agent without an Origin
	// only in a request to its own host, which DNS rebinding can lead here.
	return !fixed || strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// hasFixedHost reports whether a request is for an address or for localhost. No attacker's page has such a host.
func hasFixedHost(r *http.Request) bool {
	name := (&url.URL{Host: r.Host}).Hostname()
	_, err := netip.ParseAddr(name)
	return err == nil || name == "localhost"
}
