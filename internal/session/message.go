// SPDX-License-Identifier: Apache-2.0

package session

import (
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// MaxMessage is the maximum length of what CleanMessage returns, in bytes. All nodes store the text.
const MaxMessage = 1024

// CleanMessage turns any text into a reason for users and the audit log: one line of valid UTF-8 that can't control a
// terminal or reverse its surroundings. A reason selects nobody, so callers clean it and never refuse it.
func CleanMessage(text string) string {
	isUnsafe := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control) }
	parts := strings.FieldsFunc(strings.ToValidUTF8(text, "\uFFFD"), isUnsafe)
	return listing.Shorten(strings.TrimSpace(strings.Join(parts, " ")), MaxMessage)
}
