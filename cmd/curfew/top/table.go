// SPDX-License-Identifier: Apache-2.0

package top

import (
	"cmp"
	"slices"
	"strings"

	"charm.land/lipgloss/v2"

	"github.com/curfew-proxy/curfew/internal/util/display"
)

// table is the content of a page.
type table struct {
	width   int // of the screen
	columns []column
	rows    []row
	total   int    // rows that match the filter; the agent may have left some out
	empty   string // shown if there are no rows
}

type column struct {
	title string
	width int // 0: the rest of the screen, but at least minWidth
}

const minWidth = 12

type row struct {
	style lipgloss.Style
	cells []string
}

// add adds a row. The cells can have any text.
func (t *table) add(style lipgloss.Style, cells ...string) {
	t.rows = append(t.rows, row{style, cells})
}

// widenFor makes room in the column WHO for a name with a provider, which a cut would remove.
func (t *table) widenFor(name string) {
	i := slices.IndexFunc(t.columns, func(c column) bool { return c.title == "WHO" })
	t.columns[i].width = max(t.columns[i].width, min(lipgloss.Width(name), t.width*2/3))
}

// matching removes the rows without a text, and returns t.
func (t *table) matching(filter string) *table {
	t.rows = slices.DeleteFunc(t.rows, func(r row) bool {
		return !strings.Contains(strings.ToLower(strings.Join(r.cells, " ")), strings.ToLower(filter))
	})
	t.total = len(t.rows)
	return t
}

// lines returns the titles and at most n rows around the cursor. A cursor of -1 selects no row.
func (t *table) lines(n, cursor int) []string {
	titles := row{style: quiet}
	for _, c := range t.columns {
		titles.cells = append(titles.cells, c.title)
	}
	lines := []string{t.render(titles)}
	if len(t.rows) == 0 {
		return append(lines, quiet.Render(" "+t.empty))
	}
	first := max(0, min(cursor-n/2, len(t.rows)-n))
	for i, r := range t.rows[first:min(len(t.rows), first+n)] {
		r.style = r.style.Reverse(first+i == cursor)
		lines = append(lines, t.render(r))
	}
	return lines
}

// render returns a row as one line. It cleans and cuts the cells, and leaves out the last columns if the screen is narrow.
func (t *table) render(r row) string {
	spare, shown := t.width, 0
	for _, c := range t.columns {
		needed := 1 + cmp.Or(c.width, minWidth) // a space before each
		if needed > spare && shown > 0 {
			break
		}
		spare, shown = spare-needed, shown+1
	}
	var b strings.Builder
	for i, cell := range r.cells[:shown] {
		width := cmp.Or(t.columns[i].width, minWidth+spare)
		if cell = display.Clean(cell); lipgloss.Width(cell) > width {
			cell = strings.TrimRight(plain.MaxWidth(width-1).Render(cell), " ") + "…"
		}
		b.WriteString(" " + cell + strings.Repeat(" ", width-lipgloss.Width(cell)))
	}
	return r.style.Render(b.String())
}
