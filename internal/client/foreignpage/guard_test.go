// SPDX-License-Identifier: Apache-2.0

package foreignpage

import (
	"strings"
	"testing"
)

const (
	local   = "Host: 127.0.0.1:21000"
	known   = "Host: search.internal:9200"
	rebound = "Host: evil.test:21000"
	browser = "User-Agent: Mozilla/5.0"
	foreign = "Origin: https://evil.test"
	cross   = "Sec-Fetch-Site: cross-site"
)

func head(method string, headers ...string) string {
	return method + " / HTTP/1.1\r\n" + strings.Join(headers, "\r\n") + "\r\n\r\n"
}

var (
	link        = head("GET", local, browser, cross, "Sec-Fetch-Dest: document", "Referer: https://evil.test/")
	foreignPost = head("POST", local, browser, cross, foreign)
)

var refusedStreams = map[string]string{
	"a post":             foreignPost,
	"a form":             head("POST", local, browser, cross, foreign, "Sec-Fetch-Dest: document"),
	"an image":           head("GET", local, browser, cross, "Sec-Fetch-Dest: image"),
	"a frame":            head("GET", local, browser, cross, "Sec-Fetch-Dest: iframe", "Upgrade-Insecure-Requests: 1"),
	"a websocket":        head("GET", local, browser, foreign, "Upgrade: websocket"),
	"a sandboxed page":   head("POST", local, browser, "Origin: null"),
	"a lookalike":        head("POST", local, "origin: http://localhost.evil.test"),
	"a post to known_as": head("POST", known, browser, foreign),
	"an image there":     head("GET", known, browser, "Referer: http://evil.test/localhost"),
	"rebinding":          head("GET", rebound, browser),
	"a rebound link":     head("GET", rebound, browser, "Upgrade-Insecure-Requests: 1"),
	"a disguise": head("GET", rebound, "User-Agent: curl", "Accept-Language: *", "Accept-Encoding: gzip",
		"Connection: keep-alive"),
	"a long URL":          strings.Replace(foreignPost, "/", "/"+strings.Repeat("a", 100_000), 1),
	"a long method":       strings.Repeat("A", 10_000) + foreignPost,
	"a reused connection": link + head("POST", local, browser, "Content-Length: 3") + "\x00\n\n" + foreignPost,
}

var allowedStreams = map[string]string{
	"a link":              link,
	"a link to known_as":  head("GET", known, browser, "Referer: https://idp.test/", "Upgrade-Insecure-Requests: 1"),
	"the address bar":     head("GET", "Host: [::1]:21000", browser, "Sec-Fetch-Site: none"),
	"its own page":        head("POST", local, browser, "Sec-Fetch-Site: same-origin", "Origin: null"),
	"that at known_as":    head("POST", known, browser, "Origin: http://search.internal:9200"),
	"a local page":        head("POST", local, browser, cross, "Origin: http://app.localhost:3000"),
	"its image":           head("GET", local, browser, cross, "Referer: http://localhost:3000/a"),
	"curl":                head("POST", "Host: bucket.s3.test", "User-Agent: curl/8"),
	"Python":              head("GET", rebound, "Accept-Encoding: gzip", "Connection: keep-alive"),
	"PowerShell":          head("GET", rebound, "User-Agent: Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4"),
	"a websocket library": head("GET", local, "Origin: http://127.0.0.1:21000", "Upgrade: websocket") + foreignPost,
	"Node": head("GET", rebound, "accept-language: *", "accept-encoding: gzip", "connection: keep-alive",
		"sec-fetch-mode: cors"),
	"a request in a body": head("POST", local, browser, "Content-Length: 1000") + foreignPost,
	"another protocol":    "SET key\r\n" + foreignPost,
	"TLS":                 "\x16\x03\x01" + foreignPost,
}

// allows feeds a stream in pieces of one size.
func allows(stream string, size int) bool {
	g := Guard{Hosts: []string{"search.internal"}}
	for ; stream != ""; stream = stream[min(size, len(stream)):] {
		if !g.Allows([]byte(stream[:min(size, len(stream))])) {
			return false
		}
	}
	return true
}

func TestOnlyForeignPagesAreRefused(t *testing.T) {
	for want, streams := range map[bool]map[string]string{false: refusedStreams, true: allowedStreams} {
		for name, stream := range streams {
			for _, size := range []int{1, 7, len(stream)} {
				if got := allows(stream, size); got != want {
					t.Errorf("%s, in pieces of %d: allowed is %t", name, size, got)
				}
			}
		}
	}
}

func FuzzPiecesMakeNoDifference(f *testing.F) {
	f.Add(link+foreignPost, uint8(3))
	f.Fuzz(func(t *testing.T, stream string, size uint8) {
		if allows(stream, int(size)+1) != allows(stream, len(stream)) {
			t.Error("the result depends on the size of the pieces")
		}
	})
}
