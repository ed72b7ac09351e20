// SPDX-License-Identifier: Apache-2.0

package conventions

import (
	"flag"
	"fmt"
	"html"
	"os"
	"strconv"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the chart")

// The chart shows rows of the measurements, so that each figure is written only once.
func TestChartIsCurrent(t *testing.T) {
	const path = "../../../docs/images/after-the-end.svg"
	want := drawChart(readEnds(t))

	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if read(t, path) != want {
		t.Error("the chart is out of date; run: go test ./test/rules/conventions -run Chart -update")
	}
}

// chartRows are the rows that the chart shows.
var chartRows = []struct {
	title  string
	column string // Curfew's, which tells the tables apart
	row    string
}{
	{"A slow download, straight from the proxy", "Curfew", "| running | slow download |"},
	{"An upload, through a local port", "`curfew up`", "| running | upload |"},
	{"A slow download, through a local port", "`curfew up`", "| running | slow download |"},
}

// barGroup is a row of a table. Its first bar is Curfew's.
type barGroup struct {
	title string
	bars  []bar
}

type bar struct {
	name      string
	label     string // such as "3,670 kB"
	kilobytes int
}

// readEnds reads chartRows from the tables that compare ends with those of peers.
func readEnds(t *testing.T) (groups []barGroup) {
	page := read(t, "../../../docs/internals/measurements.md")

	for _, r := range chartRows {
		const firstColumns = "| proxy | transfer |"
		start := strings.Index(page, firstColumns+" "+r.column+" |")
		if start < 0 {
			t.Fatalf("measurements.md has no table of ends with the column %s", r.column)
		}

		table, _, _ := strings.Cut(page[start:], "\n\n")
		names := cellsAfter(t, table, firstColumns)
		group := barGroup{title: r.title}

		for i, cell := range cellsAfter(t, table, r.row) {
			number, _, _ := strings.Cut(cell, " kB")
			kilobytes, err := strconv.Atoi(strings.ReplaceAll(number, ",", ""))
			if err != nil {
				t.Fatalf("measurements.md, %s: got %q, want 0 or a cell like \"17 kB, 35 ms\"", r.title, cell)
			}
			group.bars = append(group.bars, bar{names[i], number + " kB", kilobytes})
		}
		groups = append(groups, group)
	}
	return groups
}

// cellsAfter returns the other cells of the row that begins with firstCells.
func cellsAfter(t *testing.T, table, firstCells string) []string {
	_, rest, found := strings.Cut(table, firstCells)
	if !found {
		t.Fatalf("measurements.md: no row begins with %q in:\n%s", firstCells, table)
	}

	line, _, _ := strings.Cut(rest, "\n")
	return strings.Split(strings.Trim(strings.ReplaceAll(line, "`", ""), "| "), " | ")
}

// chartFrame is narrow enough for a phone. It has a background of its own, because the page's theme can differ from
// the system's.
const chartFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="400" height="%[1]d" viewBox="0 0 400 %[1]d"
 font-family="Helvetica, Arial, sans-serif" font-size="14" fill="#1f2328">
<style>
@media (prefers-color-scheme: dark) {
  svg { fill: #e6edf3 } .page { fill: #161b22 } .ours { fill: #58a6ff } .peer { fill: #9198a1 }
}
</style>
<rect class="page" width="400" height="%[1]d" rx="6" fill="#f6f8fa"/>
<text x="12" y="26" font-size="16" font-weight="bold">Data that still arrives after a kill</text>
%[2]s</svg>
`

func drawChart(groups []barGroup) string {
	const (
		axis       = 184
		longestBar = 130
		lineHeight = 19
		groupGap   = 12
	)

	most := 1
	for _, group := range groups {
		for _, b := range group.bars {
			most = max(most, b.kilobytes)
		}
	}

	var svg strings.Builder
	y := 28
	for _, group := range groups {
		y += groupGap + lineHeight
		fmt.Fprintf(&svg, `<text x="12" y="%d" font-weight="bold">%s</text>`+"\n", y, html.EscapeString(group.title))

		for i, b := range group.bars {
			y += lineHeight
			length := (b.kilobytes*longestBar + most - 1) / most // rounded up, so that only 0 has no bar
			style := `class="peer" fill="#656d76"`
			if i == 0 {
				style = `class="ours" fill="#0969da" font-weight="bold"`
			}

			fmt.Fprintf(&svg, `<g %s><text x="12" y="%d">%s</text>`, style, y, html.EscapeString(b.name))
			fmt.Fprintf(&svg, `<rect x="%d" y="%d" width="%d" height="11"/>`, axis, y-10, length)
			fmt.Fprintf(&svg, `<text x="%d" y="%d">%s</text></g>`+"\n", axis+length+5, y, html.EscapeString(b.label))
		}
	}
	return fmt.Sprintf(chartFrame, y+lineHeight, svg.String())
}
