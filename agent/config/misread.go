// SPDX-License-Identifier: Apache-2.0

package config

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// This file finds values that load without an error, but differ from what a reader of the file sees.

// checkMisreadValues refuses the values that lose a part on their way from the file.
func (d *document) checkMisreadValues(c *Config, hooks Hooks) {
	if hooks.SkipLoopholes {
		return
	}

	for _, key := range slices.Sorted(maps.Keys(d.values)) {
		p := d.findTab(key)
		if p == nil && isRuleKey(key) {
			p = d.findSwallowedLine(key)
		}

		switch {
		case p == nil:
		case hooks.WasInUse != nil && hooks.WasInUse(c.State, onlySetting(c, key)):
			// A reboot after an unattended upgrade must not take a site down.
			c.Loopholes = append(c.Loopholes, key+": "+p.Message)
			p.File = d.file
			d.warn(p)
		default:
			d.wrongAt(p.Line, p.Column, key, p.Message, p.Hint)
		}
	}
}

// findTab returns the problem of an unquoted value with a tab inside, which the YAML library deletes.
func (d *document) findTab(key string) *Problem {
	n := d.values[key]
	if !isScalarNode(n) || d.values[key+"[0]"] == n { // a list of one item may be written without brackets
		return nil
	}
	t := n.GetToken()
	if isOneOf(t.Type, token.SingleQuoteType, token.DoubleQuoteType) {
		return nil
	}

	for line := range strings.Lines(t.Origin) {
		if hasInnerTab(line) {
			p := problemAt(t, "this value contains a tab, which would be dropped", "delete it, or replace it with a space")
			p.Key = key
			return p
		}
	}
	return nil
}

func hasInnerTab(text string) bool { return strings.Contains(strings.TrimSpace(text), "\t") }

func isRuleKey(key string) bool {
	return strings.HasSuffix(key, ".allow") || strings.HasSuffix(key, ".give") || strings.HasSuffix(key, ".take")
}

// stringOrComment matches the string literals and the comments of CEL. The strings are only matched so that the slashes
// of a URL aren't taken for a comment. Raw strings, which begin with r, have no escapes.
var stringOrComment = lazy.Regexp(`(?s)` +
	`[rR][bB]?(?:""".*?"""|'''.*?'''|"[^"]*"|'[^']*')` +
	`|"""(?:\\.|.)*?"""|'''(?:\\.|.)*?'''|"(?:\\.|[^"])*"|'(?:\\.|[^'])*'` +
	`|//[^\n]*`)

const commentMark = "//"

// withoutComments returns a rule that stays the same when its lines are joined.
func withoutComments(rule string) string {
	return stringOrComment().ReplaceAllStringFunc(rule, func(match string) string {
		if strings.HasPrefix(match, commentMark) {
			return ""
		}
		return match
	})
}

// findSwallowedLine returns the problem of a rule in which a comment reaches into a later line of the file. YAML joins
// the lines of every kind of value except those after "|", and a comment only ends at a line break.
func (d *document) findSwallowedLine(key string) *Problem {
	rule, _ := scalarText(d.values[key])
	if !strings.Contains(rule, commentMark) {
		return nil
	}

	for _, span := range stringOrComment().FindAllStringIndex(rule, -1) {
		comment := strings.TrimSpace(rule[span[0]:span[1]])
		if !strings.HasPrefix(comment, commentMark) {
			continue
		}

		_, lastSize := utf8.DecodeLastRuneInString(comment)
		firstLine, column := d.locateByte(key, rule, span[0])
		lastLine, lastColumn := d.locateByte(key, rule, span[0]+len(comment)-lastSize)

		swallows := d.hasCode(firstLine+1, lastLine)
		if startLine, startColumn := d.whereValue(key); lastLine == startLine && lastColumn == startColumn {
			// The library's position is off, as after a tab or before trailing spaces. That must not pass for safe.
			swallows = !isWrittenOnOneLine(comment, sourceLines(d.values[key]))
		}

		if swallows {
			return &Problem{Line: firstLine, Column: column, Key: key,
				Message: "YAML joins these lines, so this comment swallows the rest of the rule",
				Hint:    "use | instead of > or quotes to keep the lines apart, or move the comment to the end"}
		}
	}
	return nil
}

// hasCode reports whether a range of lines has anything but comments of CEL.
func (d *document) hasCode(first, last int) bool {
	for number := first; number <= last; number++ {
		if line := strings.TrimSpace(d.lines[number-1]); line != "" && !strings.HasPrefix(line, commentMark) {
			return true
		}
	}
	return false
}

// withoutQuotes removes the characters that YAML's quoting adds to a text.
var withoutQuotes = strings.NewReplacer(`\`, "", `'`, "")

// sourceLines returns a scalar as it's written in the file.
func sourceLines(n ast.Node) []string {
	if block, isBlock := n.(*ast.LiteralNode); isBlock {
		n = block.Value // the block's own token is only its | or >
	}
	return strings.Split(strings.TrimSpace(n.GetToken().Origin), "\n")
}

// isWrittenOnOneLine reports whether each part of a comment, up to the next comment mark, is within one of the lines.
func isWrittenOnOneLine(comment string, lines []string) bool {
	if len(lines) == 1 {
		return true // the search below can't see through escapes
	}

	for part := range strings.SplitSeq(withoutQuotes.Replace(comment), commentMark) {
		hasPart := func(line string) bool {
			return strings.Contains(withoutQuotes.Replace(line), commentMark+strings.TrimRight(part, " \t"))
		}
		if !slices.ContainsFunc(lines, hasPart) {
			return false
		}
	}
	return true
}

// locateByte is locate for an offset into the value of a key.
func (d *document) locateByte(key, value string, offset int) (line, column int) {
	before := value[:offset]
	ownLine := before[strings.LastIndexByte(before, '\n')+1:]
	return d.locate(key, strings.Count(before, "\n")+1, utf8.RuneCountInString(ownLine)+1)
}
