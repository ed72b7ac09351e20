// SPDX-License-Identifier: Apache-2.0

package listing

import "strings"

// Shorten cuts a text to at most size bytes. A cut text ends in three dots.
func Shorten(text string, size int) string {
	if len(text) <= size {
		return text
	}
	return strings.ToValidUTF8(text[:size-len("...")], "") + "..."
}

// Excerpt returns a text of up to size bytes unchanged. Of a longer one it returns Prefix and three dots, which unlike
// those of Shorten come on top of size. That result is a copy, so it does not keep the long text in memory.
func Excerpt(text string, size int) string {
	if len(text) <= size {
		return text
	}
	return Prefix(text, size) + "..."
}

// Prefix returns the first size bytes of a text, without those that are not valid UTF-8. It does not mark a cut.
func Prefix(text string, size int) string {
	return strings.ToValidUTF8(text[:min(len(text), size)], "")
}
