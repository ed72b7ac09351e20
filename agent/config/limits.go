// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
)

// Limits of a configuration, as in docs/reference/configuration.md. Each bounds work or memory that would grow faster
// than the file, mostly in the YAML library. Each is checked before that work begins.
const (
	maxFile     = 1 << 20 // bytes of UTF-8
	maxMarks    = 140_000 // see checkText
	maxRun      = 500     // see checkText
	maxBlank    = 100     // empty lines in a row, and tabs in a line; see checkText
	maxDepth    = 32      // sections and lists within each other
	maxKeys     = 256     // of one section
	maxPath     = 256     // bytes of a key and the keys above it; the parser stores them in each node
	maxUnusual  = 100     // tokens that no configuration needs; see outline.isUnusual
	maxItems    = 20_000  // of one list
	maxAliased  = 120_000 // tokens of a file with aliases, whose expansion is known only after it is parsed
	maxValues   = 250_000 // with all aliases written out
	maxExpanded = 4 << 20 // bytes of these values
	maxProblems = 100     // that are reported
)

// maxEncoded limits how much of a file is read. It leaves room for UTF-16, and for large bundles of CAs.
const maxEncoded = 4*maxFile + 4

const limitHint = "see the limits in docs/reference/configuration.md"

// checkText checks the limits that protect the scanner, which cannot be stopped before the end of the text. It takes
// about 200 bytes for each token, and makes at most two tokens for each punctuation mark or line. In a run of blanks
// or of "<" it looks to the end of the run from each character.
// It also copies a block of text for each empty line at its end, and reads the rest of a line for each tab in quotes.
func checkText(lines []string) *Problem {
	marks, empty := 0, 0
	for i, line := range lines {
		marks += 1 + countMarks(line)
		if empty++; strings.Trim(line, " \t") != "" {
			empty = 0
		}
		var message string
		switch {
		case marks > maxMarks:
			message = fmt.Sprintf("the file has more than %d lines and punctuation marks", maxMarks)
		case empty > maxBlank:
			message = fmt.Sprintf("there are more than %d empty lines in a row", maxBlank)
		case strings.Count(line, "\t") > maxBlank:
			message = fmt.Sprintf("the line has more than %d tabs", maxBlank)
		case longestRun(line, " \t<") > maxRun:
			message = fmt.Sprintf(`the line has more than %d spaces or "<" in a row`, maxRun)
		default:
			continue
		}
		return &Problem{Line: i + 1, Column: 1, Message: message, Hint: limitHint}
	}
	return nil
}

// countMarks counts the characters of a line that can begin a token. A pair of quotes counts once.
func countMarks(line string) int {
	marks, quotes, directive := 0, 0, false
	for i, c := range []byte(line) {
		switch c {
		case '[', ']', '{', '}', ',', ':', '&', '*', '!', '?':
			marks++
		case '\'', '"':
			quotes++
		case '%':
			marks, directive = marks+1, true
		case ' ', '\t':
			if directive || i > 0 && line[i-1] == '-' {
				marks++
			}
		}
	}
	return marks + quotes/2
}

// longestRun returns the length of the longest part of line that has only bytes of set.
func longestRun(line, set string) (longest int) {
	run := 0
	for _, c := range []byte(line) {
		if run++; strings.IndexByte(set, c) < 0 {
			run = 0
		}
		longest = max(longest, run)
	}
	return longest
}
