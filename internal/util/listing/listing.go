// SPDX-License-Identifier: Apache-2.0

// Package listing searches and shortens the lists and texts that people read. It knows no protocol, and sends nothing.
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
