// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"net/netip"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/curfew-proxy/curfew/cmd/text"
)

// json reports whether to print JSON.
func (a *app) json() bool { return a.output == "json" }

// printJSON prints v as JSON.
func (a *app) printJSON(v any) error {
	enc := text.NewJSONEncoder(a.out)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// table aligns rows in columns. It cleans the cells, because they can have text from strangers.
type table struct {
	tw *tabwriter.Writer
}

func newTable(w io.Writer, header ...string) *table {
	t := &table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
	t.row(header...)
	return t
}

func (t *table) row(cells ...string) {
	for i, c := range cells {
		if cells[i] = text.Clean(c); cells[i] == "" {
			cells[i] = "-"
		}
	}
	fmt.Fprintln(t.tw, strings.Join(cells, "\t"))
}

func (t *table) flush() error { return t.tw.Flush() }

// limits says when a session ends.
type limits struct {
	idle     time.Duration // without activity; 0: no limit
	left     time.Duration // until the deadline
	deadline time.Time
	idleLeft time.Duration // until it ends without activity; 0: unknown
}

func (l limits) String() string {
	day := "Mon 15:04"
	if l.left > 6*24*time.Hour { // a weekday would be ambiguous
		day = "2006-01-02 15:04"
	}
	last := fmt.Sprintf("%s (%s)", l.deadline.Local().Format(day), text.In(l.left))
	switch {
	case l.idle == 0 || max(l.idle, l.idleLeft) >= l.left:
		return "ends " + last
	case l.idleLeft > 0:
		return fmt.Sprintf("ends %s unless it is used; at the latest %s", text.In(l.idleLeft), last)
	}
	return fmt.Sprintf("ends after %s without activity; at the latest %s", text.Span(l.idle), last)
}

// address formats an address, or returns "" for an unknown one.
func address(a netip.AddrPort) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}
