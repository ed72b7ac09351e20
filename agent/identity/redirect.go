// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"errors"
	"net/netip"
	"net/url"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// redirect is where the browser takes the result of a sign-in: the loopback address of the client, or a page of this agent.
type redirect struct {
	url   string // without a query
	state string // for the receiver
	trip  *trip  // of a browser; nil for the client
}

var (
	errRedirect = errors.New("redirect: expected http://127.0.0.1:PORT/PATH or http://[::1]:PORT/PATH (RFC " +
		"8252, section 7.3)")
	errClientState = errors.New("state: expected 8 to 128 characters from A-Z, a-z, 0-9, -, and _")

	redirectPath = lazy.Regexp(`^/[A-Za-z0-9_-]{0,64}$`)
	clientState  = lazy.Regexp(`^[A-Za-z0-9_-]{8,128}$`)
)

// parseRedirect accepts only loopback IP addresses. So the one-time code goes to the machine of the browser, and an attacker who sends a
// sign-in link to somebody else does not get it. A name such as "localhost" could stand for another address (RFC 8252, section 8.3).
func parseRedirect(raw, state string) (redirect, error) {
	if !clientState().MatchString(state) {
		return redirect{}, errClientState
	}
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "http" || u.User != nil || u.RawQuery != "" || u.ForceQuery || u.Fragment != "" {
		return redirect{}, errRedirect
	}
	addr, err := netip.ParseAddrPort(u.Host)
	if err != nil || addr.Port() == 0 || addr.Addr() != netip.AddrFrom4([4]byte{127, 0, 0, 1}) && addr.Addr() != netip.IPv6Loopback() {
		return redirect{}, errRedirect
	}
	path := u.EscapedPath()
	if path == "" {
		path = "/"
	}
	if !redirectPath().MatchString(path) {
		return redirect{}, errRedirect
	}
	return redirect{url: "http://" + addr.String() + path, state: state}, nil
}

func (r redirect) withCode(code string) string { return r.with(url.Values{"code": {code}}) }

func (r redirect) withError(code, message string) string {
	return r.with(url.Values{"error": {code}, "error_description": {message}})
}

func (r redirect) with(query url.Values) string {
	query.Set("state", r.state)
	return r.url + "?" + query.Encode()
}
