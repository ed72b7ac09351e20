// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"encoding/csv"
	"io"

	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// byteOrderMark tells Excel that a file is in UTF-8.
const byteOrderMark = "\uFEFF"

// printPagesAsCSV prints RFC 4180. The view must pass all text of users through spreadsheetText.
func printPagesAsCSV[T any](w io.Writer, view searchView[T], pages *pageStack[T]) error {
	if _, err := io.WriteString(w, byteOrderMark); err != nil {
		return err
	}

	out := csv.NewWriter(w)
	out.UseCRLF = true
	_ = out.Write(view.header) // Error returns the first error of all writes
	return pages.each(func(page []T) error {
		for i := range page {
			_ = out.Write(view.row(&page[i], view.people))
		}
		out.Flush()
		return out.Error()
	})
}

var (
	// A spreadsheet can take these for a formula, a number, a truth value or a date.
	notPlainText = lazy.Regexp(`(?i)^(?:\PL|(?:true|false) *$|` +
		`(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*[-/., ]*\d[-/., \d]*$)`)
	// In many countries, a spreadsheet begins a new cell after a semicolon.
	formulaAfterSemicolon = lazy.Regexp(`;([ "]*[-=+@])`)
)

// spreadsheetText returns a cell that a spreadsheet shows as text. It has no line break, and is safe for terminals.
func spreadsheetText(s string) string {
	s = formulaAfterSemicolon().ReplaceAllString(display.Clean(s), ";'$1")
	if notPlainText().MatchString(s) {
		return "'" + s
	}
	return s
}
