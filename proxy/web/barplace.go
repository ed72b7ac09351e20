// SPDX-License-Identifier: Apache-2.0

package web

import (
	"bytes"
	"io"
	"slices"
	"strings"

	"golang.org/x/net/html"
)

const (
	// maxLookahead limits how many bytes of a page are held back.
	maxLookahead = 32 << 10
	// charsetWindow is how many bytes of a page browsers search for its encoding.
	charsetWindow = 1024
)

// page is an HTML document that gets a script.
type page struct {
	xml     bool   // it is XHTML
	guessed bool   // it has no usable Content-Type, so it may be something else
	charset string // from Content-Type, in lower case; or empty
	tag     string // the element to insert, in ASCII
}

// place returns where in the text of a page the script belongs: at the start of the head, or after a declaration of the
// encoding that it would push too far. It returns false if it finds no safe place.
func (p page) place(ahead *lookahead) (at int, found bool) {
	t := newTokens(ahead)
	if p.xml {
		return t.xmlHead()
	}
	at, found = t.htmlHead()
	if !found || !ahead.looksLikeText(at) {
		return 0, false
	}
	if p.charset != "" || ahead.marked {
		return at, true
	}
	if end := t.endOfCharset(); end+len(p.tag) > charsetWindow && end > at && end <= charsetWindow {
		return end, true
	}
	return at, true
}

// includesScript reports whether the head of a page has our script.
func includesScript(ahead *lookahead) bool {
	isOurs := func(a html.Attribute) bool { return a.Key == "src" && strings.HasSuffix(a.Val, barPath) }

	ahead.hurry()
	for t := newTokens(ahead); t.nextInHead(); {
		if t.opens("script") && slices.ContainsFunc(t.token.Attr, isOurs) {
			return true
		}
	}
	return false
}

// tokens reads the tokens at the start of a page.
type tokens struct {
	*html.Tokenizer
	ahead *lookahead
	token html.Token // the last one
	end   int        // of token, in the text
}

func newTokens(ahead *lookahead) *tokens {
	ahead.read = 0
	return &tokens{Tokenizer: html.NewTokenizer(ahead), ahead: ahead}
}

// nextInHead is next, but returns false where the body begins. It never waits for the end of a text in the body.
func (t *tokens) nextInHead() bool {
	inText := slices.ContainsFunc([]string{"title", "script", "style", "noscript"}, t.opens)
	if !inText && t.ahead.textFollows(t.end) || !t.next() {
		return false
	}
	return !t.opens("body") && !(t.token.Type == html.EndTagToken && t.token.Data == "head")
}

// next reads a token. It returns false at the end of the page or the look-ahead.
func (t *tokens) next() bool {
	kind := t.Next()
	t.end += len(t.Raw())
	t.token = t.Token()
	return kind != html.ErrorToken
}

func (t *tokens) opens(name string) bool {
	return (t.token.Type == html.StartTagToken || t.token.Type == html.SelfClosingTagToken) && t.token.Data == name
}

// xmlHead returns the end of the head's start tag. XML has no implied head.
func (t *tokens) xmlHead() (at int, found bool) {
	for t.next() && !t.opens("body") {
		if t.opens("head") {
			return t.end, t.token.Type == html.StartTagToken
		}
	}
	return 0, false
}

// htmlHead returns the end of the head's start tag, or the place where browsers imply one. An earlier script would move
// comments and spaces into the head.
func (t *tokens) htmlHead() (at int, found bool) {
	for !t.ahead.textFollows(t.end) { // the tokenizer would wait for the end of the text
		start := t.end
		switch {
		case !t.next():
			return at, at > 0
		case t.opens("head"):
			return t.end, true
		case t.token.Type == html.DoctypeToken || t.opens("html"):
			at = t.end
		case t.token.Type != html.CommentToken && strings.Trim(t.token.Data, whitespace) != "":
			return t.ahead.skipSpaces(start), true
		}
	}
	return t.ahead.skipSpaces(t.end), true
}

// endOfCharset returns the end of the element that declares the encoding, beginning with the last token. It returns 0
// if the head has none, or if a base element before it would change the script's URL.
func (t *tokens) endOfCharset() int {
	t.ahead.limit = charsetWindow
	t.ahead.hurry()
	for !t.opens("body") && !t.opens("base") {
		if t.opens("meta") && slices.ContainsFunc(t.token.Attr, declaresCharset) {
			return t.end
		}
		if t.end >= charsetWindow || !t.nextInHead() {
			break
		}
	}
	return 0
}

func declaresCharset(a html.Attribute) bool {
	return a.Key == "charset" || a.Key == "http-equiv" && strings.EqualFold(a.Val, "content-type")
}

const whitespace = " \t\n\f\r"

// lookahead keeps the start of a page. Its Read gives the text: one byte for each code unit, without a byte order mark.
type lookahead struct {
	body  io.Reader
	err   error  // of body
	hurry func() // limits the wait for more of body, because the page may be streamed
	limit int    // no more is read when raw has this length
	raw   []byte

	marked bool // the page has a byte order mark
	start  int  // of the text in raw
	width  int  // of a code unit, in bytes
	low    int  // the index of the low byte in a code unit
	read   int  // how much of the text Read has returned
}

// fill reads more of the page. It returns false if there is no more to hold.
func (l *lookahead) fill() bool {
	if l.err != nil || len(l.raw) >= l.limit {
		return false
	}
	l.raw = slices.Grow(l.raw, 4096)
	var n int
	n, l.err = l.body.Read(l.raw[len(l.raw):min(cap(l.raw), maxLookahead)])
	l.raw = l.raw[:len(l.raw)+n]
	return true
}

// detectEncoding tells UTF-16 from the encodings that extend ASCII. A byte order mark wins over the header.
func (l *lookahead) detectEncoding(charset string) {
	l.limit, l.width = maxLookahead, 1
	for len(l.raw) < 3 && l.fill() {
	}
	for mark, name := range map[string]string{"\xef\xbb\xbf": "utf-8", "\xff\xfe": "utf-16", "\xfe\xff": "utf-16be"} {
		if bytes.HasPrefix(l.raw, []byte(mark)) {
			l.marked, l.start, charset = true, len(mark), name
		}
	}
	switch charset {
	case "utf-16", "utf-16le", "unicode", "ucs-2", "unicodefeff", "csunicode", "iso-10646-ucs-2":
		l.width = 2
	case "utf-16be", "unicodefffe":
		l.width, l.low = 2, 1
	}
}

// has reports whether the code unit at an index of the text has arrived.
func (l *lookahead) has(i int) bool { return l.start+(i+1)*l.width <= len(l.raw) }

// unit waits for the code unit at an index of the text. One outside of Latin-1 becomes a question mark.
func (l *lookahead) unit(i int) (c byte, ok bool) {
	for !l.has(i) {
		if !l.fill() {
			return 0, false
		}
	}
	unit := l.raw[l.start+i*l.width:]
	if l.width == 2 && unit[1-l.low] != 0 {
		return '?', true
	}
	return unit[l.low], true
}

func (l *lookahead) Read(p []byte) (n int, err error) {
	for ; n < len(p) && (n == 0 || l.has(l.read)); n++ {
		c, ok := l.unit(l.read)
		if !ok {
			return 0, io.EOF
		}
		p[n] = c
		l.read++
	}
	return n, nil
}

// skipSpaces returns the first index from i on that has no space.
func (l *lookahead) skipSpaces(i int) int {
	for ; ; i++ {
		if c, ok := l.unit(i); !ok || strings.IndexByte(whitespace, c) < 0 {
			return i
		}
	}
}

// textFollows reports whether the first character from an index on that is not a space begins no tag.
func (l *lookahead) textFollows(i int) bool {
	c, ok := l.unit(l.skipSpaces(i))
	return ok && c != '<'
}

// looksLikeText reports whether ASCII can go to an index. It can't in UTF-16 without a label, or after a shift of
// ISO-2022-JP.
func (l *lookahead) looksLikeText(at int) bool {
	return l.width == 2 || !bytes.ContainsAny(l.raw[:min(len(l.raw), max(3, l.start+at))], "\x00\x1b")
}

// encode returns the offset of an index of the text, and some ASCII in the page's encoding.
func (l *lookahead) encode(at int, ascii string) (offset int, encoded []byte) {
	encoded = make([]byte, len(ascii)*l.width)
	for i := range len(ascii) {
		encoded[i*l.width+l.low] = ascii[i]
	}
	return l.start + at*l.width, encoded
}
