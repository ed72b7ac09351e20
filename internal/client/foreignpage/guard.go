// SPDX-License-Identifier: Apache-2.0

// Package foreignpage prevents web pages from other sites from using a local port that relays plain TCP. Any page can
// make a browser send HTTP requests to such a port, and those requests would reach the server under the user's session.
//
// The package only inspects bytes. It never holds any back or waits for more, so programs other than browsers are
// unaffected, even if they wait for the server to speak first.
package foreignpage

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// maxLine is how much of a line a Guard keeps. It is enough for the origin of any URL.
const maxLine = 512

type state uint8

const (
	inRequestLine state = iota
	inHeaders
	inBody
	finished // the program is no browser, or the connection no longer carries HTTP
	refused
)

// Guard follows what a program sends on one connection. It checks all requests of a browser, which can reuse a
// connection for another page. It isn't safe for concurrent use.
type Guard struct {
	// Hosts has the names and addresses under which the port is known, apart from those of loopback.
	Hosts []string

	state   state
	line    []byte // the start of the present line
	request request
	body    int64 // the bytes that are left of it
}

// Allows takes the next bytes of the stream. It returns false if they complete the head of a foreign page's request, and
// for all later bytes. The caller must not pass those on, so that the server never gets that request.
func (g *Guard) Allows(p []byte) bool {
	for len(p) > 0 && g.state < finished {
		if g.state == inBody {
			n := min(g.body, int64(len(p)))
			p = p[n:]
			g.skipBody(g.body - n)
			continue
		}

		part, rest, isComplete := bytes.Cut(p, []byte("\n"))
		p = rest
		g.line = append(g.line, part[:min(len(part), maxLine-len(g.line))]...)

		if g.state == inRequestLine && !mayBeRequestLine(g.line) {
			g.state = finished
		} else if isComplete {
			g.endLine(strings.TrimSuffix(string(g.line), "\r"))
			g.line = g.line[:0]
		}
	}
	return g.state != refused
}

// InHead reports whether the bytes so far end inside what looks like the head of a request.
func (g *Guard) InHead() bool {
	return g.state == inHeaders || g.state == inRequestLine && bytes.Contains(g.line, []byte(" /"))
}

// Finished reports whether Allows will accept all further bytes.
func (g *Guard) Finished() bool { return g.state == finished }

// mayBeRequestLine reports whether a line begins as a browser's request does: with a method, a space and a slash.
func mayBeRequestLine(line []byte) bool {
	method, target, _ := bytes.Cut(line, []byte(" "))
	isControl := func(c byte) bool { return c < ' ' || c > '~' }
	return !slices.ContainsFunc(method, isControl) && (len(target) == 0 || target[0] == '/')
}

func (g *Guard) endLine(line string) {
	name, value, isHeader := strings.Cut(line, ":")

	switch {
	case g.state == inRequestLine:
		method, _, _ := strings.Cut(line, " ")
		g.request = request{method: method, header: http.Header{}}
		g.state = inHeaders
	case line == "":
		g.endHead()
	case !isHeader:
		g.state = finished
	case slices.Contains(judgedHeaders, http.CanonicalHeaderKey(name)):
		g.request.header.Set(name, strings.TrimSpace(value))
	}
}

func (g *Guard) endHead() {
	r := g.request
	switch {
	case !r.isFromBrowser():
		g.state = finished
	case r.isForeign(g.Hosts):
		g.state = refused
	case r.has("Upgrade"), r.has("Transfer-Encoding"): // a page can set neither
		g.state = finished
	default:
		length, _ := strconv.ParseInt(r.header.Get("Content-Length"), 10, 64) // zero without the header
		g.skipBody(length)
	}
}

func (g *Guard) skipBody(length int64) {
	g.body = length
	g.state = inBody
	if length <= 0 {
		g.state = inRequestLine
	}
}
