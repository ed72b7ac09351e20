// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/curfew-proxy/curfew/internal/report/text"
	"github.com/curfew-proxy/curfew/internal/util/display"
)

// JSON reports whether to print JSON.
func (a *App) JSON() bool { return a.Output == "json" }

// PrintJSON prints v as JSON.
func (a *App) PrintJSON(v any) error {
	enc := text.NewJSONEncoder(a.Out)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// table aligns rows in columns. It cleans the cells, because they can have text from strangers.
type table struct {
	tw *tabwriter.Writer
}

// NewTable begins a table with a header. Nothing is written before Flush.
func NewTable(w io.Writer, header ...string) *table {
	t := &table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
	t.Row(header...)
	return t
}

// Row adds a row. An empty cell shows as "-".
func (t *table) Row(cells ...string) {
	for i, c := range cells {
		if cells[i] = display.Clean(c); cells[i] == "" {
			cells[i] = "-"
		}
	}
	fmt.Fprintln(t.tw, strings.Join(cells, "\t"))
}

// Flush writes the table.
func (t *table) Flush() error { return t.tw.Flush() }

// Warnf prints a warning, which does not change the exit code.
func (a *App) Warnf(format string, args ...any) {
	fmt.Fprintf(a.Err, "warning: %s\n", display.Clean(fmt.Sprintf(format, args...)))
}

// SaysYes reads the answer to a question from standard input. Everything but "yes" means no.
func SaysYes() bool {
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	return err == nil && strings.TrimSpace(line) == "yes"
}
