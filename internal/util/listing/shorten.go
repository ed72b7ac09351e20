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
