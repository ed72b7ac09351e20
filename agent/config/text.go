// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

const encodingHint = "save it as UTF-8"

// checkEncoding returns the problem of a configuration that textfile.Decode could not turn into text, or nil.
func checkEncoding(file, text []byte) *Problem {
	isDamaged := bytes.Contains(file, []byte{0}) && bytes.ContainsRune(text, utf8.RuneError)
	if isDamaged || bytes.Contains(text, []byte{0}) {
		return &Problem{Message: "is not text, or is only partly UTF-16", Hint: encodingHint}
	}

	for i, line := range strings.Split(string(text), "\n") {
		if strings.HasPrefix(line, textfile.Mark) {
			return &Problem{Line: i + 1, Column: 1, Message: "this line starts with a byte order mark",
				Hint: "delete it; if you concatenated files, save each part as UTF-8 without one"}
		}
	}
	return nil
}

// warnOfEncoding warns of the first line that is not UTF-8, unless it is a comment.
func (d *document) warnOfEncoding() {
	for i, line := range d.lines {
		if !utf8.ValidString(line) && !strings.HasPrefix(strings.TrimSpace(line), "#") {
			before, _, _ := strings.Cut(strings.ToValidUTF8(line, "\n"), "\n")
			d.warn(&Problem{File: d.file, Line: i + 1, Column: utf8.RuneCountInString(before) + 1,
				Message: "the file is not UTF-8, so this character can't be read", Hint: encodingHint})
			return
		}
	}
}
