// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

// DecodeText returns the contents of a file that a person has saved as UTF-8 without a byte order mark. It reads
// UTF-8, UTF-16 and UTF-32, and returns anything else unchanged, such as a binary secret.
func DecodeText(file []byte) []byte { return textfile.Decode(file) }

const encodingHint = "save it as UTF-8"

// refuseLostCharacters wraps the check of a policy. In a file that is not UTF-8, a name with an accent matches nobody.
// So a policy that excludes that name would allow everybody.
func (d *document) refuseLostCharacters(compile func(string) error) func(string) error {
	if !slices.ContainsFunc(d.lines, func(line string) bool { return !utf8.ValidString(line) }) {
		return compile
	}
	return func(expr string) error {
		if strings.ContainsRune(expr, utf8.RuneError) {
			return errors.New("the file is not UTF-8, so this expression has lost a character; " + encodingHint)
		}
		return compile(expr)
	}
}

// warnOfEncoding warns of the first line that is not UTF-8, unless it is a comment.
func (d *document) warnOfEncoding() {
	for i, line := range d.lines {
		if !utf8.ValidString(line) && !strings.HasPrefix(strings.TrimSpace(line), "#") {
			before, _, _ := strings.Cut(strings.ToValidUTF8(line, "\n"), "\n")
			d.warn(&Problem{File: d.file, Line: i + 1, Column: utf8.RuneCountInString(before) + 1,
				Message: "the file is not UTF-8, so this character is lost", Hint: encodingHint})
			return
		}
	}
}
