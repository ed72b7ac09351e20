// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxUngrouped is how many identical results still get a row each.
const maxUngrouped = 3

// hostAndPort matches the addresses in a detail. Results that differ only in them count as identical.
var hostAndPort = lazy.Regexp(`\S+:\d+`)

// printFindings prints the table of curfew doctor.
func (a *app) printFindings(list, warnings, notes []agent.Finding) error {
	// A note with a hint means that users can bypass Curfew.
	results := groupFindings(list, func(f agent.Finding) bool { return !f.OK })
	notices := groupFindings(notes, func(f agent.Finding) bool { return f.Hint != "" })

	t := cli.NewTable(a.Out, "WHAT", "WORKS", "DETAIL", "HINT")
	for _, g := range results {
		f := g.summary()
		works := "yes"
		if f.Slow() || f.Untested {
			works = "unknown"
		} else if !f.OK {
			works = "NO"
		}
		t.Row(f.Name, works, f.Detail, a.Aim(f.Hint))
	}
	for _, f := range warnings {
		t.Row(f.Name, "warning", f.Detail, a.Aim(f.Hint))
	}
	for _, g := range notices {
		f := g.summary()
		t.Row(f.Name, "note", f.Detail, f.Hint)
	}
	if err := t.Flush(); err != nil {
		return err
	}

	// To follow a hint, the administrator needs all names, which would make the first column too wide.
	for _, g := range results {
		if f := g.summary(); len(g) > 1 && f.Hint != "" {
			fmt.Fprintf(a.Out, "\n%s:\n  %s\n", display.Clean(f.Name), display.Clean(strings.Join(g.items(), ", ")))
		}
	}
	return nil
}

// findingGroup has the findings that share a row. It is never empty.
type findingGroup []agent.Finding

// groupFindings joins identical results, in the place of the first one. Each problem gets a group of its own.
func groupFindings(list []agent.Finding, isProblem func(agent.Finding) bool) (rows []findingGroup) {
	keys := make([]agent.Finding, len(list))
	groups := map[agent.Finding]findingGroup{}
	for i, f := range list {
		keys[i] = f
		keys[i].Name, _ = splitFindingName(f.Name)
		keys[i].Detail = hostAndPort().ReplaceAllString(f.Detail, "")
		groups[keys[i]] = append(groups[keys[i]], f)
	}

	hasRow := map[agent.Finding]bool{}
	for i, f := range list {
		switch group := groups[keys[i]]; {
		case isProblem(f) || len(group) <= maxUngrouped:
			rows = append(rows, findingGroup{f})
		case !hasRow[keys[i]]:
			hasRow[keys[i]] = true
			rows = append(rows, group)
		}
	}
	return rows
}

// splitFindingName returns the check and the last word, which names the service, account or host that was checked.
func splitFindingName(name string) (check, item string) {
	last := strings.LastIndexByte(name, ' ') + 1
	return name[:last], name[last:]
}

// items returns the names of what was checked.
func (g findingGroup) items() (names []string) {
	for _, f := range g {
		_, item := splitFindingName(f.Name)
		names = append(names, item)
	}
	return names
}

// summary returns the first finding, changed to stand for the whole group.
func (g findingGroup) summary() agent.Finding {
	f := g[0]
	check, _ := splitFindingName(f.Name)
	f.Name = check + listing.FirstOf(g.items(), 2, len(g))

	if slices.ContainsFunc(g, func(other agent.Finding) bool { return other.Detail != f.Detail }) {
		f.Detail += " (addresses differ)"
	}
	return f
}
