// SPDX-License-Identifier: Apache-2.0

// Package proclist describes the processes of an order for people. It does not clean text for terminals. The dashboard
// does the same in processes.js.
package proclist

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// maxNamed limits the PIDs, programs or services in one line.
const maxNamed = 5

// Report has the processes of an order, or of one audit record.
type Report struct {
	Counts api.ProcessCounts
	List   []api.Process // it can be shorter than the counts say
	DryRun bool
}

// Of returns the processes of a kill, on all nodes.
func Of(res api.KillResult) Report {
	return Report{Counts: res.AllProcesses(), List: res.ProcessList, DryRun: res.DryRun}
}

// Summary returns a line with the counts. It is empty if there is nothing to say.
func (r Report) Summary() string {
	c := r.Counts
	var parts []string
	switch {
	case c.Total() > 0 && r.DryRun:
		parts = append(parts, fmt.Sprintf("%d would end", c.Ended+c.Left))
	case c.Total() > 0:
		parts = append(parts, fmt.Sprintf("%d ended, %d left", c.Ended, c.Left))
	}
	if c.Lost > 0 {
		parts = append(parts, fmt.Sprintf("%d lost track of", c.Lost))
	}

	// A dry run has no verdict that would say this.
	if r.DryRun && c.Error != "" {
		parts = append(parts, "not checked everywhere: "+c.Error)
	}
	if r.DryRun && c.Unseen {
		parts = append(parts, "not checked on stopped or silent nodes")
	}

	if len(parts) == 0 {
		return ""
	}
	return "processes: " + strings.Join(parts, ", ")
}

// Lines returns a line for each of the first groups of processes, and a last one that counts all others.
func (r Report) Lines(limit int) []string {
	groups := groupsOf(r.List)
	others := r.Counts.Ended + r.Counts.Left

	var lines []string
	for _, g := range groups[:min(len(groups), limit)] {
		others -= len(g.pids)
		line := fmt.Sprintf("%s: %d", g.name(true), len(g.pids))
		switch {
		case g.left:
			line += " left, " + g.listPIDs()
		case !r.DryRun:
			line += " ended"
		}
		lines = append(lines, line)
	}

	if others > 0 && len(lines) > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", others))
	}
	return lines
}

// Brief is Summary with the names of the first programs, for a place that has one line.
func (r Report) Brief() string {
	var names []string
	for _, g := range groupsOf(r.List) {
		name := g.name(g.left)
		if g.left {
			name += " is left, " + g.listPIDs()
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	if len(names) == 0 {
		return r.Summary()
	}
	if len(names) > maxNamed || len(r.List) < r.Counts.Ended+r.Counts.Left {
		names = append(names[:min(len(names), maxNamed)], "...")
	}
	return r.Summary() + " (" + strings.Join(names, "; ") + ")"
}

// Untracked returns a line about the SSH services whose processes no order ends. It is empty if there are none.
func Untracked(services []string) string {
	if len(services) == 0 {
		return ""
	}

	lack := "the service lacks"
	if len(services) > 1 {
		lack = "these services lack"
	}
	return fmt.Sprintf(`processes started through %s may still run: %s the setting "processes"`, Shorten(services), lack)
}

// Shorten lists the first names, and counts the others.
func Shorten(names []string) string {
	if len(names) <= maxNamed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
}

// kind is what the processes of a group have in common.
type kind struct {
	left                    bool
	node, program, unixUser string
}

type group struct {
	kind
	pids []string
}

// groupsOf returns the groups of processes: those that are left first, and then the largest.
func groupsOf(list []api.Process) []group {
	pids := map[kind][]string{}
	for _, p := range list {
		k := kind{left: p.Outcome == api.OutcomeLeft, node: p.Node, program: p.Program, unixUser: p.UnixUser}
		pids[k] = append(pids[k], strconv.Itoa(p.PID))
	}

	var groups []group
	for k := range pids {
		groups = append(groups, group{k, pids[k]})
	}
	slices.SortFunc(groups, func(a, b group) int {
		switch {
		case a.left && !b.left:
			return -1
		case b.left && !a.left:
			return 1
		}
		return cmp.Or(cmp.Compare(len(b.pids), len(a.pids)), cmp.Compare(a.program, b.program),
			cmp.Compare(a.unixUser, b.unixUser), cmp.Compare(a.node, b.node))
	})
	return groups
}

func (g group) name(withNode bool) string {
	name := cmp.Or(strings.TrimSpace(g.program), "(no name)") + " as " + g.unixUser
	if withNode && g.node != "" {
		name += " on " + g.node
	}
	return name
}

func (g group) listPIDs() string { return "PID " + Shorten(g.pids) }
