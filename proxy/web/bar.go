// SPDX-License-Identifier: Apache-2.0

package web

import (
	"compress/gzip"
	"errors"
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

// editResponse adds the script to a page, and waits for the page's head to do so. If the page must go without the
// script, and can have scripts of its own, editResponse returns why.
func (b barRequest) editResponse(r *http.Response) obstacle {
	h := r.Header
	if r.StatusCode == http.StatusNotModified && b.cached {
		markEdited(h)
		varyByDestination(h)
		return ""
	}

	p, isPage := pageOf(h)
	if isPage {
		varyByDestination(h)
	}
	if !b.navigation || !isWhole(r) {
		return ""
	}

	needsScript := isPage && isInline(h) && !slices.ContainsFunc(policiesIn(h, enforcedPolicy), policy.silences)
	otherFiles.set(b.target, !needsScript)
	if !needsScript {
		return ""
	}
	return b.addScript(r, p)
}

// addScript leaves the bytes and the headers of a response as they are, unless it returns no obstacle.
func (b barRequest) addScript(r *http.Response, p page) obstacle {
	h := r.Header
	encoding := strings.ToLower(strings.Join(h.Values("Content-Encoding"), ","))
	if !slices.Contains([]string{"", "identity", "gzip", "x-gzip"}, encoding) {
		return byEncoding
	}
	body := openPage(r.Body, strings.HasSuffix(encoding, "gzip"), p.charset)
	if len(r.Trailer) > 0 { // a read that goes on would fill that map while the reverse proxy lists it
		body.hurry = func() {}
	}

	var allowed bool
	p.tag, allowed = policiesIn(h, enforcedPolicy, enforcedPolicy+"-Report-Only").scriptTag(b.host)

	var why obstacle
	switch {
	case !allowed || h.Get("Integrity-Policy") != "":
		why = byPolicy
	case strings.Contains(strings.ToLower(strings.Join(h.Values("Cache-Control"), ",")), "no-transform"):
		why = byNoTransform
	case errors.Is(body.err, gzip.ErrHeader):
		why = byEncoding
	case p.guessed:
		why = byType
	default:
		if at, found := p.place(&body.lookahead); found {
			r.Body = body.edited(at, p.tag)
			r.ContentLength = -1
			markEdited(h)
			return ""
		}
		why = byMarkup
	}

	runsAnyway := why != byPolicy && includesScript(&body.lookahead)
	if runsAnyway || body.hasNoMarkup() || p.guessed && !strings.HasPrefix(http.DetectContentType(body.raw), "text/html") {
		why = ""
	}
	r.Body = body.untouched()
	return why
}

var charsetParameter = lazy.Regexp(`;\s*charset=["']?([^"';,\s]+)`)

// pageOf reads Content-Type as leniently as browsers do. It returns false unless they may take the body for a page.
func pageOf(h http.Header) (p page, isPage bool) {
	value := strings.ToLower(strings.Join(h.Values("Content-Type"), ","))
	if m := charsetParameter().FindAllStringSubmatch(value, -1); m != nil {
		p.charset = m[len(m)-1][1]
	}

	last, _, _ := strings.Cut(value[strings.LastIndex(value, ",")+1:], ";")
	switch kind := strings.TrimSpace(last); {
	case kind == "text/html", kind == "application/xhtml+xml":
		p.xml = kind != "text/html"
		return p, true
	case strings.Contains(kind, "/"):
		return p, false
	}

	p.guessed = true
	return p, value == "" || strings.Contains(value, "html")
}

// isWhole reports whether a response has a complete document.
func isWhole(r *http.Response) bool {
	switch r.StatusCode {
	case http.StatusNoContent, http.StatusResetContent, http.StatusPartialContent:
		return false
	}
	return r.StatusCode >= 200 && r.StatusCode/100 != 3 && r.ContentLength != 0
}

// isInline reports whether browsers show a body, and don't save it. A parameter in place of the type means inline.
func isInline(h http.Header) bool {
	disposition, _, _ := strings.Cut(strings.ToLower(h.Get("Content-Disposition")), ";")
	disposition = strings.TrimSpace(disposition)
	return disposition == "" || disposition == "inline" || strings.HasPrefix(disposition, "filename=")
}

// varyByDestination keeps caches from giving a script the page for a tab, or the reverse.
func varyByDestination(h http.Header) { h.Add("Vary", "Sec-Fetch-Dest, Sec-Fetch-Mode") }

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
