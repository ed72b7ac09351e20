// SPDX-License-Identifier: Apache-2.0

// Package listing searches, counts, labels, and shortens lists and text for display. It's protocol-independent and
// doesn't send anything.
package listing

import (
	"fmt"
	"slices"
	"strings"
)

// Matches reports whether each word of a query is a part of one of the fields. Case does not matter.
func Matches(query string, fields ...string) bool {
	text := strings.ToLower(strings.Join(fields, " "))
	for word := range strings.FieldsSeq(strings.ToLower(query)) {
		if !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// few is the number of names that FirstFew shows of a long list.
const few = 3

// FirstFew joins names in alphabetical order, and counts the rest of a long list.
func FirstFew(names []string, separator string) string {
	names = slices.Sorted(slices.Values(names))
	if len(names) > few+1 {
		names = append(names[:few], fmt.Sprintf("%d more", len(names)-few))
	}
	return strings.Join(names, separator)
}

// FirstOf joins up to limit names in their order, and counts the rest, as in "a, b, and 3 more". Total is the length of
// the whole list, of which names may be only the beginning.
func FirstOf(names []string, limit, total int) string {
	shown := names[:min(len(names), limit)]
	text := strings.Join(shown, ", ")

	more := total - len(shown)
	if more <= 0 {
		return text
	}
	if len(shown) > 1 {
		text += ","
	}
	return fmt.Sprintf("%s and %d more", text, more)
}

// Count formats a number with its noun, as in "1 node" or "2 processes". The plural adds "s", or "es" after an "s".
func Count(n int, noun string) string {
	switch {
	case n == 1:
		return "1 " + noun
	case strings.HasSuffix(noun, "s"):
		return fmt.Sprintf("%d %ses", n, noun)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Series joins words with a conjunction, as in "a or b" and "a, b, or c".
func Series(words []string, conjunction string) string {
	if len(words) < 3 {
		return strings.Join(words, " "+conjunction+" ")
	}

	last := len(words) - 1
	return strings.Join(words[:last], ", ") + ", " + conjunction + " " + words[last]
}
