// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Problem is one mistake in a configuration.
type Problem struct {
	File    string `json:"file"`             // as the caller named it
	Line    int    `json:"line,omitempty"`   // from 1; 0 if unknown
	Column  int    `json:"column,omitempty"` // in characters, from 1; 0 if unknown
	Key     string `json:"key,omitempty"`    // such as services[0].listen[1]; empty if it is about the file
	Message string `json:"message"`          // what is wrong
	Hint    string `json:"hint,omitempty"`   // how to correct it
	Excerpt string `json:"-"`                // the lines of the mistake, with a mark below; empty if unknown
}

// Error is one line: file:line:column: key: message; hint.
func (p *Problem) Error() string {
	var b strings.Builder
	if p.File != "" {
		b.WriteString(p.File)
		if p.Line > 0 {
			fmt.Fprintf(&b, ":%d:%d", p.Line, p.Column)
		}
		b.WriteString(": ")
	}
	if p.Key != "" {
		b.WriteString(p.Key + ": ")
	}
	b.WriteString(p.Message)
	if p.Hint != "" {
		b.WriteString("; " + p.Hint)
	}
	return b.String()
}

// Problems has everything that is wrong with a configuration, in the order of the file. It is never empty.
type Problems []*Problem

// Error lists the problems, each with its excerpt.
func (ps Problems) Error() string {
	var b strings.Builder
	for i, p := range ps {
		if i > 0 {
			b.WriteByte('\n')
		}
		b.WriteString(p.Error())
		if p.Excerpt != "" {
			b.WriteByte('\n')
			b.WriteString(p.Excerpt)
		}
	}
	return b.String()
}

// Unwrap lets errors.As find each *Problem.
func (ps Problems) Unwrap() []error {
	errs := make([]error, len(ps))
	for i, p := range ps {
		errs[i] = p
	}
	return errs
}

// sorted returns ps as an error in the order of the file, or nil if there are none.
func (ps Problems) sorted() error {
	if len(ps) == 0 {
		return nil
	}
	slices.SortStableFunc(ps, func(a, b *Problem) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
	})
	return ps
}

// maxShown is the length of the longest message or line that is shown whole, in bytes.
const maxShown = 1000

// excerpt shows the line and the one before it, with a caret below the column.
func excerpt(lines []string, line, column int) string {
	if line < 1 || line > len(lines) || len(lines[line-1]) > maxShown {
		return ""
	}
	var b strings.Builder
	for n := max(line-1, 1); n <= line; n++ {
		if n < line && strings.TrimSpace(lines[n-1]) == "" {
			continue
		}
		fmt.Fprintf(&b, "%5d | %s\n", n, printable(listing.Excerpt(lines[n-1], maxShown)))
	}
	b.WriteString("      | ")
	for i, r := range []rune(lines[line-1]) {
		if i+1 >= column {
			break
		}
		if r != '\t' { // tabs stay, so that the caret is below its character
			r = ' '
		}
		b.WriteRune(r)
	}
	b.WriteByte('^')
	return b.String()
}

// printable replaces control characters, which could change a terminal.
func printable(s string) string {
	return display.Replace(s, '\uFFFD', func(r rune) bool { return r != '\t' && unicode.IsControl(r) })
}
