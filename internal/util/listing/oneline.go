// SPDX-License-Identifier: Apache-2.0

package listing

import (
	"strings"
	"unicode"
)

// This file fits a message and its hint into the error of a protocol. It never cuts a hint, because a part of a
// command can do something else than the whole.

// MaxLine is the length in bytes that all clients show in full. OpenSSH shows 400. MariaDB's clients show 511, and take
// 125 of them for a warning if the error comes before TLS.
const MaxLine = 380

const (
	// minMessage is how many bytes of a message a long hint must leave.
	minMessage = 100
	// separator is the room between the two, as for ". ".
	separator = 2
)

// FitLine returns a message and a hint without control characters. With two bytes between them, they have at most MaxLine
// bytes. The message can be shortened. The hint is whole, or is replaced by a short one.
func FitLine(message, hint string) (_, _ string) {
	message = clean(message)
	hint = clean(hint)
	if hint == "" {
		return Shorten(message, MaxLine), ""
	}

	if min(len(message), minMessage)+separator+len(hint) > MaxLine {
		hint = shortHint(hint)
	}
	return Shorten(message, MaxLine-separator-len(hint)), hint
}

// shortHint replaces a hint, and begins in the same case. Its command shows the user's services and accounts, and the
// commands for missing grants.
func shortHint(long string) string {
	if unicode.IsUpper(rune(long[0])) {
		return "For next steps, run: curfew status"
	}
	return "for next steps, run: curfew status"
}

// clean replaces control characters and invalid UTF-8, so that a text is safe in every protocol.
func clean(text string) string {
	return strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), unicode.IsControl), " ")
}
