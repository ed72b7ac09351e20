// SPDX-License-Identifier: Apache-2.0

package web

import (
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

const (
	// barPath is the script that warns before the end of a session. Pages serves it.
	barPath = "/.curfew/bar.js"
	// barMark ends the ETag of a page with the script, so that no cache takes it for the page without.
	barMark = "-curfew-bar"
	// onlyMark is the ETag of such a page if the application sends only Last-Modified.
	onlyMark = `W/"` + barMark + `"`
)

// barRequest is what prepareForBar has learnt of a request.
type barRequest struct {
	navigation bool // a browser will show the response in a tab
	cached     bool // the browser has the page with the script, and asks whether it has changed
}

// prepareForBar makes the application answer a navigation with a page that can be edited.
func prepareForBar(r *http.Request) barRequest {
	h := r.Header
	if h.Get("Sec-Fetch-Dest") != "document" || r.Method == http.MethodHead {
		return barRequest{}
	}
	encoding := "identity"
	if acceptsGzip(h.Values("Accept-Encoding")) && h.Get("Range") == "" {
		encoding = "gzip"
	}
	h.Set("Accept-Encoding", encoding)
	if r.Method != http.MethodGet {
		return barRequest{navigation: true}
	}
	tag := h.Get("If-None-Match")
	cached := strings.HasSuffix(strings.TrimSuffix(tag, `"`), barMark)
	h.Del("If-None-Match")
	if !cached {
		h.Del("If-Modified-Since") // the browser's copy has no script
	} else if tag != onlyMark {
		at := strings.LastIndex(tag, barMark)
		h.Set("If-None-Match", tag[:at]+tag[at+len(barMark):])
	}
	return barRequest{navigation: true, cached: cached}
}

// gzipAccepted matches gzip in Accept-Encoding, unless its weight is zero.
var gzipAccepted = lazy.Regexp(`(?i)(^|,)\s*gzip\s*($|,|;\s*q=(1|0\.0*[1-9]))`)

func acceptsGzip(lines []string) bool { return slices.ContainsFunc(lines, gzipAccepted().MatchString) }

// editResponse adds the script to a page. It does not wait for the body.
func (b barRequest) editResponse(r *http.Response) {
	h := r.Header
	if r.StatusCode == http.StatusNotModified && b.cached {
		markEdited(h)
		varyByDestination(h)
		return
	}
	kind, parameters, _ := mime.ParseMediaType(h.Get("Content-Type")) // a wrong parameter still gives the type
	xml := kind == "application/xhtml+xml"
	if kind != "text/html" && !xml {
		return
	}
	varyByDestination(h)
	encoding := strings.ToLower(strings.Join(h.Values("Content-Encoding"), ","))
	if !b.navigation || !isWholePage(r) || !slices.Contains([]string{"", "identity", "gzip"}, encoding) {
		return
	}
	p := page{xml: xml, charset: strings.ToLower(parameters["charset"]), tag: scriptTag(h)}
	r.Body, r.ContentLength = p.edit(r.Body, encoding == "gzip"), -1
	markEdited(h)
}

// isWholePage reports whether the browser shows the body of a response, and a proxy may change it.
func isWholePage(r *http.Response) bool {
	switch r.StatusCode {
	case http.StatusNoContent, http.StatusResetContent, http.StatusPartialContent:
		return false
	}
	disposition, _, _ := strings.Cut(strings.ToLower(r.Header.Get("Content-Disposition")), ";")
	disposition = strings.TrimSpace(disposition)
	return r.StatusCode >= 200 && r.StatusCode/100 != 3 && r.ContentLength != 0 &&
		(disposition == "" || disposition == "inline") &&
		!strings.Contains(strings.ToLower(strings.Join(r.Header.Values("Cache-Control"), ",")), "no-transform")
}

// varyByDestination keeps caches from giving a script the page for a tab, or the reverse.
func varyByDestination(h http.Header) { h.Add("Vary", "Sec-Fetch-Dest") }

// markEdited changes the headers that describe the application's bytes.
func markEdited(h http.Header) {
	for _, name := range []string{"Content-Length", "Accept-Ranges", "Content-Md5", "Digest", "Content-Digest",
		"Repr-Digest"} {
		h.Del(name)
	}
	switch tag := h.Get("Etag"); {
	case strings.HasSuffix(tag, `"`):
		h.Set("Etag", tag[:len(tag)-1]+barMark+`"`)
	case tag != "":
		h.Set("Etag", tag+barMark)
	case h.Get("Last-Modified") != "":
		h.Set("Etag", onlyMark)
	}
}

// scriptTag returns the element that loads the script. It has the page's nonce, if there is one.
func scriptTag(h http.Header) string {
	policies := slices.Concat(h.Values("Content-Security-Policy"), h.Values("Content-Security-Policy-Report-Only"))
	for policy := range strings.SplitSeq(strings.Join(policies, ","), ",") {
		if m := nonceSource().FindStringSubmatch(scriptSources(policy)); m != nil {
			return `<script src="` + barPath + `" nonce="` + m[1] + `"></script>`
		}
	}
	return `<script src="` + barPath + `"></script>`
}

var nonceSource = lazy.Regexp(`'(?i:nonce)-([A-Za-z0-9+/_-]+={0,2})'`)

// scriptSources returns the directive of a Content-Security-Policy that applies to script elements.
func scriptSources(policy string) string {
	for _, name := range []string{"script-src-elem", "script-src", "default-src"} {
		for directive := range strings.SplitSeq(policy, ";") {
			if words := strings.Fields(directive); len(words) > 0 && strings.EqualFold(words[0], name) {
				return directive
			}
		}
	}
	return ""
}
