// SPDX-License-Identifier: Apache-2.0

// Package textfile decodes files that users save from an editor or a shell. It works on bytes and doesn't open files.
package textfile

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte order mark.
const Mark = "\ufeff"

// Decode removes a leading byte order mark, and converts the text to UTF-8 if the mark is that of UTF-16. It returns
// content without a mark unchanged. Use DecodeKey for secrets and certificates.
func Decode(content []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), content) // invalid UTF-16 becomes U+FFFD
	return text
}

// The errors of DecodeKey. Each fits after the name of a file.
var (
	errStrayMark = errors.New("has a stray byte order mark, possibly from concatenating files; " +
		"save each part as UTF-8 without one")
	errAmbiguous = errors.New("could be UTF-16, UTF-32, or binary; if it's text, save it as UTF-8, and if not, " +
		"replace it with a text secret")
)

// DecodeKey is Decode for secrets, keys and certificates, in which every byte matters. Binary content bypasses the
// decoder. Content that could be read in two ways is an error, because the wrong way would give another key.
func DecodeKey(content []byte) ([]byte, error) {
	text := Decode(content)
	if !bytes.ContainsFunc(text, isUnusual) {
		return text, nil
	}

	if !utf8.Valid(content) {
		text = content
	}

	// In UTF-16 and UTF-32, each ASCII character has a zero byte, while random bytes have few.
	hasManyZeros := 6*bytes.Count(content, []byte{0}) > len(content)
	hasWideMark := bytes.HasPrefix(content, []byte("\xff\xfe")) || bytes.HasPrefix(content, []byte("\xfe\xff"))
	switch {
	case len(content)%2 == 0 && (hasManyZeros || hasWideMark):
		return nil, errAmbiguous
	case bytes.Contains(text, []byte(Mark)): // a PEM decoder would skip the block behind it
		return nil, errStrayMark
	}
	return text, nil
}

// isUnusual reports whether a character could come from decoding random bytes, which mostly gives ideographs.
func isUnusual(r rune) bool {
	const endOfAlphabets = 0x800
	return r >= endOfAlphabets || r < ' ' && r != '\t' && r != '\n' && r != '\r'
}
