// SPDX-License-Identifier: Apache-2.0

// Package display makes untrusted text safe to display, and formats durations and sizes for people to read. Some of its
// output ends up in stored records.
package display

import (
	"fmt"
	"strings"
	"unicode"
)

// Clean replaces characters that could change the terminal: control characters, line breaks and marks for the direction of text.
// It writes an unusual space as an escape such as \u00a0, which is also how a policy names it.
func Clean(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case unicode.IsPrint(r):
			b.WriteRune(r)
		case unicode.Is(unicode.Zs, r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune('\uFFFD')
		}
	}
	return b.String()
}

// CleanLines is Clean for text of several lines.
func CleanLines(s string) string {
	lines := strings.Split(s, "\n")
	for i := range lines {
		lines[i] = Clean(strings.ReplaceAll(lines[i], "\t", "    "))
	}
	return strings.Join(lines, "\n")
}

// Remove, as a replacement, leaves the character out.
const Remove rune = -1

// Printable replaces each character that is not printable. Invalid UTF-8 becomes U+FFFD.
func Printable(s string, replacement rune) string {
	return Replace(s, replacement, func(r rune) bool { return !unicode.IsPrint(r) })
}

// Replace is Printable for a format that has its own rule about unsafe characters.
func Replace(s string, replacement rune, isUnsafe func(rune) bool) string {
	return strings.Map(func(r rune) rune {
		if isUnsafe(r) {
			return replacement
		}
		return r
	}, s)
}
