// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// A program at a local port knows only that port, and the application knows only the host that it is told. This file
// translates the headers in which they name these addresses to each other.

// translateRequest makes the URLs of a request name the host that the application is told, where they name the local
// port. Local is the Host header that the program has sent. It is only compared, and never written.
//
// The request must have passed fromWebPage, because the application takes the new Origin for that of its own pages.
func (a *Application) translateRequest(h http.Header, local, told string) {
	moveTo := func(scheme string) func(string) string {
		return func(address string) string {
			if rest, found := cutOrigin(address, "http://", local); found {
				return scheme + told + rest
			}
			return address
		}
	}

	// These look like a browser's, and so agree with X-Forwarded-Proto.
	editURLs(h, moveTo("https://"), "Origin", "Referer")

	// For WebDAV, Apache and nginx insist on the scheme of their own connection.
	scheme := "http://"
	if a.UpstreamTLS {
		scheme = "https://"
	}
	editURLs(h, moveTo(scheme), "Destination", "If")
}

// makeRelative removes the scheme and the host from the URLs of a response, where they name one of these hosts. The
// program then stays at its local port. Elsewhere it has no credential.
func makeRelative(h http.Header, hosts ...string) {
	editURLs(h, func(address string) string {
		for _, host := range hosts {
			rest, found := cutHost(address, host)
			if !found {
				continue
			}

			rest = "/" + strings.TrimPrefix(rest, "/")
			if !namesHost(rest) {
				return rest
			}
		}
		return address
	}, "Location", "Content-Location", "Link")
}

// namesHost reports whether a client could find a host in a path, as in //example.com. Parsers that follow the URL
// Standard read a backslash as a slash, and skip tabs.
func namesHost(path string) bool {
	path = strings.ReplaceAll(path, "\t", "")
	return strings.HasPrefix(path, "//") || strings.HasPrefix(path, `/\`)
}

var bracketedURL = lazy.Regexp(`<[^<>]*>`)

// editURLs replaces each URL in the named headers with the result of edit. The names must be canonical.
func editURLs(h http.Header, edit func(string) string, names ...string) {
	for _, name := range names {
		for i, value := range h[name] {
			if name != "If" && name != "Link" {
				h[name][i] = edit(value)
				continue
			}

			h[name][i] = bracketedURL().ReplaceAllStringFunc(value, func(bracketed string) string {
				return "<" + edit(bracketed[1:len(bracketed)-1]) + ">"
			})
		}
	}
}

// cutHost returns what follows the host in a URL, if it is that host. The scheme is http, https or missing.
func cutHost(address, host string) (rest string, found bool) {
	for _, scheme := range []string{"http://", "https://", "//"} {
		if rest, found := cutOrigin(address, scheme, host); found {
			return rest, true
		}
	}
	return "", false
}

// cutOrigin returns the path, query and fragment of a URL, if it has this scheme, host and port.
func cutOrigin(address, scheme, host string) (rest string, found bool) {
	origin := scheme + host
	if host == "" || len(address) < len(origin) || !strings.EqualFold(address[:len(origin)], origin) {
		return "", false
	}

	rest = address[len(origin):]
	return rest, rest == "" || strings.ContainsAny(rest[:1], "/?#")
}
