// SPDX-License-Identifier: Apache-2.0

// Package textfile decodes files that people save with an editor or a shell. It works on bytes, and opens no file.
package textfile

import (
	"bytes"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// mark is the byte order mark.
const mark = "\ufeff"

// strayMarks matches the marks at the start of a line or of a PEM block. A file that was joined from several has one
// before each part, and a file that was converted can begin with two.
var strayMarks = lazy.Regexp("(?m)^" + mark + "+|" + mark + "+(-----BEGIN )")

// wide lists the encodings other than UTF-8. They decode a mark like any other character.
var wide = []encoding.Encoding{
	utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM),
	utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM),
	unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM),
	unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
}

// Decode returns text in UTF-8, UTF-16 or UTF-32 as UTF-8 without a byte order mark. It returns all other content
// unchanged, because a secret may be binary. Line ends stay as they are. The result may share memory with content.
func Decode(content []byte) []byte {
	if LooksWide(content) {
		for _, e := range wide {
			if text, err := e.NewDecoder().Bytes(content); err == nil && isText(text) {
				content = text
				break
			}
		}
	}
	if !utf8.Valid(content) {
		return content
	}
	if bytes.Contains(content, []byte(mark)) {
		content = strayMarks().ReplaceAll(content, []byte("$1"))
	}
	return content
}

// LooksWide reports whether content has a zero byte or the mark of UTF-16. If that is true of a result of Decode, the
// file is binary, cut off, or in several encodings.
func LooksWide(content []byte) bool {
	return bytes.IndexByte(content, 0) >= 0 ||
		bytes.HasPrefix(content, []byte("\xff\xfe")) || bytes.HasPrefix(content, []byte("\xfe\xff"))
}

// isText reports whether the result of a decoder is plausible. Most random bytes are valid UTF-16, too, but they give
// few line ends and few letters of alphabets.
func isText(text []byte) bool {
	const endOfAlphabets = 0x800
	text, marked := bytes.CutPrefix(text, []byte(mark))
	var all, ascii, alphabetic int
	for _, r := range string(text) {
		switch all++; {
		case r == utf8.RuneError, r < ' ' && r != '\t' && r != '\n' && r != '\r':
			return false
		case r < utf8.RuneSelf:
			ascii++
		case r < endOfAlphabets:
			alphabetic++
		}
	}
	if marked {
		return 2*(ascii+alphabetic) >= all || bytes.ContainsRune(text, '\n')
	}
	return 2*ascii > all
}
