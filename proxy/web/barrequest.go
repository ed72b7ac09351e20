// SPDX-License-Identifier: Apache-2.0

package web

import (
	"hash/maphash"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// downloadCookie has the path of a file that a page is about to save. Firefox asks for that as for a page.
const downloadCookie = cookiePrefix + "download"

// barRequest is what prepareForBar has learned about a request.
type barRequest struct {
	navigation bool // a browser will show the response in a tab or a frame
	cached     bool // the browser has the page with the script, and asks whether it has changed
	known      bool // it has knownCookie

	host   string // as the browser sent it
	target string // with the host
}

// prepareForBar makes the application answer a navigation with a page that can be edited. In is the browser's request,
// and h the header that the application gets.
func prepareForBar(in *http.Request, h http.Header) barRequest {
	if !isNavigation(in) {
		return barRequest{}
	}
	b := barRequest{navigation: true, known: hasCookie(in, knownCookie), host: in.Host, target: in.Host + in.RequestURI}

	encoding := "identity"
	if acceptsGzip(h.Values("Accept-Encoding")) && h.Get("Range") == "" {
		encoding = "gzip"
	}
	h.Set("Accept-Encoding", encoding)
	if in.Method != http.MethodGet {
		return b
	}

	tag := h.Get("If-None-Match")
	b.cached = strings.HasSuffix(strings.TrimSuffix(tag, `"`), barMark)
	switch {
	case tag == onlyMark:
		h.Del("If-None-Match")
	case b.cached:
		at := strings.LastIndex(tag, barMark)
		h.Set("If-None-Match", tag[:at]+tag[at+len(barMark):])
	case !otherFiles.has(b.target): // the browser may have a page without the script
		h.Del("If-None-Match")
		h.Del("If-Modified-Since")
	}
	return b
}

// isNavigation reports whether a browser will show the response to a request.
func isNavigation(r *http.Request) bool {
	h := r.Header
	switch h.Get("Sec-Fetch-Dest") {
	case "document", "iframe", "frame", "embed", "object":
	case "empty": // a service worker can forward a navigation; Firefox then changes its mode
		wasNavigation := h.Get("Sec-Fetch-Mode") == "navigate" || h.Get("Upgrade-Insecure-Requests") == "1"
		if !wasNavigation || !strings.Contains(h.Get("Accept"), "text/html") {
			return false
		}
	default:
		return false
	}
	return r.Method != http.MethodHead && !isDownload(r)
}

func isDownload(r *http.Request) bool {
	cookie, err := r.Cookie(downloadCookie)
	if err != nil {
		return false
	}
	path, _ := url.PathUnescape(cookie.Value) // a wrong escape matches no path
	return path == rawPath(r.URL)
}

// gzipAccepted matches gzip in Accept-Encoding, unless its weight is zero.
var gzipAccepted = lazy.Regexp(`(?i)(^|,)\s*gzip\s*($|,|;\s*q=(1|0\.0*[1-9]))`)

func acceptsGzip(lines []string) bool { return slices.ContainsFunc(lines, gzipAccepted().MatchString) }

// otherFiles has the targets of navigations that got no page for the script. Status 304 doesn't tell the type, so
// only these can be revalidated without the script's mark. A forgotten one is sent once more.
var otherFiles = recentSet{seed: maphash.MakeSeed()}

// recentSet is a set of a fixed size, in which a new text can displace an old one. It is safe for concurrent use.
type recentSet struct {
	seed   maphash.Seed
	hashes [1 << 13]atomic.Uint64
}

func (s *recentSet) slot(text string) (_ *atomic.Uint64, hash uint64) {
	hash = maphash.String(s.seed, text)
	return &s.hashes[hash%uint64(len(s.hashes))], hash
}

func (s *recentSet) has(text string) bool {
	slot, hash := s.slot(text)
	return slot.Load() == hash
}

func (s *recentSet) set(text string, member bool) {
	if slot, hash := s.slot(text); member {
		slot.Store(hash)
	} else {
		slot.CompareAndSwap(hash, 0)
	}
}
