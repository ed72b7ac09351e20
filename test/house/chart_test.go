// SPDX-License-Identifier: Apache-2.0

package house

import (
	"fmt"
	"html"
	"os"
	"strconv"
	"strings"
	"testing"
)

// The README's chart shows a table of the measurements, so that each figure is written only once.
func TestChartIsCurrent(t *testing.T) {
	const path = "../../docs/images/after-the-end.svg"
	want := drawChart(readEnds(t))

	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if read(t, path) != want {
		t.Error("the README's chart is out of date; run: go test ./test/house -run Chart -update")
	}
}

// barGroup is a row of the table. Its first bar is Curfew's.
type barGroup struct {
	title string
	bars  []bar
}

type bar struct {
	name      string
	label     string // such as "3,670 kB, 3,650 ms"
	kilobytes int
}

// readEnds reads the table that compares ends with those of peers.
func readEnds(t *testing.T) (groups []barGroup) {
	const firstColumns = "| proxy | transfer "
	_, rest, found := strings.Cut(read(t, "../../docs/internals/measurements.md"), firstColumns)
	if !found {
		t.Fatalf("measurements.md has no table that begins with %q", firstColumns)
	}

	table, _, _ := strings.Cut(rest, "\n\n")
	lines := strings.Split(table, "\n")
	names := cellsOf(lines[0])

	for _, line := range lines[2:] {
		cells := cellsOf(line)
		group := barGroup{title: cells[1] + ", proxy " + cells[0]}

		for i, label := range cells[2:] {
			number, _, _ := strings.Cut(label, " kB")
			kilobytes, err := strconv.Atoi(strings.ReplaceAll(number, ",", ""))
			if err != nil {
				t.Fatalf("measurements.md, %s: got %q, want 0 or a cell like \"17 kB, 35 ms\"", group.title, label)
			}
			group.bars = append(group.bars, bar{names[i], label, kilobytes})
		}
		groups = append(groups, group)
	}
	return groups
}

func cellsOf(line string) []string {
	return strings.Split(strings.Trim(strings.ReplaceAll(line, "`", ""), "| "), " | ")
}

// chartFrame is narrow enough for a phone. It has a background of its own, because the page may be dark.
const chartFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="460" height="%[1]d" viewBox="0 0 460 %[1]d"
 font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#424a53">
<rect width="460" height="%[1]d" rx="6" fill="#f6f8fa"/>
<text x="12" y="26" font-size="16" font-weight="bold">What still arrives after the order (medians)</text>
%[2]s</svg>
`

func drawChart(groups []barGroup) string {
	const (
		axis       = 168
		longestBar = 150
		lineHeight = 16
		groupGap   = 10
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
			style := `fill="#656d76"`
			if i == 0 {
				style = `fill="#0969da" font-weight="bold"`
			}

			fmt.Fprintf(&svg, `<g %s><text x="12" y="%d">%s</text>`, style, y, html.EscapeString(b.name))
			fmt.Fprintf(&svg, `<rect x="%d" y="%d" width="%d" height="11"/>`, axis, y-10, length)
			fmt.Fprintf(&svg, `<text x="%d" y="%d">%s</text></g>`+"\n", axis+length+5, y, html.EscapeString(b.label))
		}
	}
	return fmt.Sprintf(chartFrame, y+lineHeight, svg.String())
}
