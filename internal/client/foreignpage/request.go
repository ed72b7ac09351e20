// SPDX-License-Identifier: Apache-2.0

package foreignpage

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// judgedHeaders are the headers that a Guard reads.
var judgedHeaders = []string{"Accept-Encoding", "Accept-Language", "Connection", "Content-Length", "Host", "Origin",
	"Referer", "Sec-Fetch-Dest", "Sec-Fetch-Mode", "Sec-Fetch-Site", "Transfer-Encoding", "Upgrade",
	"Upgrade-Insecure-Requests", "User-Agent"}

// request is the head of an HTTP request.
type request struct {
	method string
	header http.Header
}

func (r request) has(name string) bool { return r.header[name] != nil }

// isFromBrowser relies on headers that a page can't remove.
func (r request) isFromBrowser() bool {
	agent := r.header.Get("User-Agent")
	hasBrowsersName := strings.HasPrefix(agent, "Mozilla/") && !strings.Contains(agent, "PowerShell/")

	// Browsers send no Sec-Fetch headers to plain HTTP outside loopback, and some let a page change User-Agent for its
	// own host. Node's fetch has the same three headers, but always adds Sec-Fetch-Mode.
	hasBrowsersHeaders := r.has("Accept-Language") && r.has("Accept-Encoding") && r.has("Connection") &&
		!r.has("Sec-Fetch-Mode")

	return r.has("Origin") || r.has("Sec-Fetch-Site") || hasBrowsersName || hasBrowsersHeaders
}

// isForeign judges a browser's request. Hosts is Guard.Hosts.
func (r request) isForeign(hosts []string) bool {
	// With DNS rebinding, a page points its own name to this port, and then has the same origin.
	target := r.header.Get("Host")
	isKnown := func(host string) bool { return strings.EqualFold(host, hostOf(target)) }
	if !isLoopback(hostOf(target)) && !slices.ContainsFunc(hosts, isKnown) {
		return true
	}

	site := r.header.Get("Sec-Fetch-Site")
	if site == "same-origin" || site == "none" || r.isTopLevelGet() {
		return false
	}

	page := r.header.Get("Origin")
	if !r.has("Origin") {
		page = r.header.Get("Referer")
	}
	if page == "" { // the page hides its address; the same site as a loopback address is on loopback, too
		return site == "cross-site"
	}

	_, address, _ := strings.Cut(page, "://") // empty for the origin "null"
	address, _, _ = strings.Cut(address, "/")
	return !isLoopback(hostOf(address)) && !strings.EqualFold(address, target)
}

// isTopLevelGet reports whether the user follows a link, as after a sign-in. The page can't read the response.
func (r request) isTopLevelGet() bool {
	if r.method != http.MethodGet {
		return false
	}
	if r.has("Sec-Fetch-Dest") {
		return r.header.Get("Sec-Fetch-Dest") == "document"
	}

	// Outside loopback, browsers send no Sec-Fetch headers, and only the second one marks a navigation.
	navigates := r.header.Get("Sec-Fetch-Mode") == "navigate" || r.has("Upgrade-Insecure-Requests")
	return navigates && !r.has("Origin")
}

// hostOf removes the port from an address.
func hostOf(address string) string {
	return strings.TrimSuffix((&url.URL{Host: address}).Hostname(), ".")
}

// isLoopback reports whether a browser would take a host for this computer without asking DNS.
func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback() || strings.HasSuffix("."+strings.ToLower(host), ".localhost")
}
