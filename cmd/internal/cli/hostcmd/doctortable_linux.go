// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent"
	"github.com/curfew-proxy/curfew/cmd/internal/cli"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxUngrouped is how many identical results still get a row each.
const maxUngrouped = 3

// hostAndPort matches the addresses in a detail. Results that differ only in them count as identical.
var hostAndPort = lazy.Regexp(`\S+:\d+`)

// printFindings prints the table of curfew doctor.
func (a *app) printFindings(list, warnings, notes []agent.Finding) error {
	shownList, shownNotes := groupFindings(list), groupFindings(notes)

	t := cli.NewTable(a.Out, "WHAT", "WORKS", "DETAIL", "HINT")
	for _, f := range shownList {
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
	for _, f := range shownNotes {
		t.Row(f.Name, "note", f.Detail, f.Hint)
	}
	if err := t.Flush(); err != nil {
		return err
	}

	if len(shownList) < len(list) || len(shownNotes) < len(notes) {
		fmt.Fprintln(a.Err, a.Aim("Identical results share a row. To list each one, run: curfew doctor -o json"))
	}
	return nil
}

// groupFindings replaces each large group of identical results with one finding, in the place of its first member.
// Failures are never grouped.
func groupFindings(list []agent.Finding) (shown []agent.Finding) {
	keys := make([]agent.Finding, len(list))
	groups := map[agent.Finding][]agent.Finding{}
	for i, f := range list {
		keys[i] = f
		keys[i].Name, _ = splitFindingName(f.Name)
		keys[i].Detail = hostAndPort().ReplaceAllString(f.Detail, "")
		groups[keys[i]] = append(groups[keys[i]], f)
	}

	isShown := map[agent.Finding]bool{}
	for i, f := range list {
		switch group := groups[keys[i]]; {
		case !f.OK || len(group) <= maxUngrouped:
			shown = append(shown, f)
		case !isShown[keys[i]]:
			isShown[keys[i]] = true
			shown = append(shown, summarizeFindings(group))
		}
	}
	return shown
}

// splitFindingName returns the check and the last word, which names the service, account or host that was checked.
func splitFindingName(name string) (check, item string) {
	last := strings.LastIndexByte(name, ' ') + 1
	return name[:last], name[last:]
}

// summarizeFindings returns the first finding of a group, changed to stand for the whole group.
func summarizeFindings(group []agent.Finding) agent.Finding {
	summary := group[0]
	check, first := splitFindingName(summary.Name)
	_, second := splitFindingName(group[1].Name)
	summary.Name = check + listing.FirstOf([]string{first, second}, 2, len(group))

	if slices.ContainsFunc(group, func(f agent.Finding) bool { return f.Detail != summary.Detail }) {
		summary.Detail = hostAndPort().ReplaceAllString(summary.Detail, "$0 and others")
	}
	return summary
}
