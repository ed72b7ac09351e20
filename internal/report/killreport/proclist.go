// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// This file describes the processes of an order for people. It does not clean text for terminals.

// maxNamed limits the PIDs, programs or services in one line.
const maxNamed = 5

// ProcessReport has the processes of an order, or of one audit record.
type ProcessReport struct {
	Counts    api.ProcessCounts
	List      []api.Process // it can be shorter than the counts say
	Survivors api.Survivors
	DryRun    bool
}

// OfProcesses returns the processes of a kill, on all nodes.
func OfProcesses(res api.KillResult) ProcessReport {
	return ProcessReport{Counts: res.AllProcesses(), List: res.ProcessList, Survivors: res.Survivors, DryRun: res.DryRun}
}

// Summary returns a line with the counts. It is empty if there is nothing to say.
func (r ProcessReport) Summary() string {
	if counts := r.counts(); counts != "" {
		return "processes: " + counts
	}
	return ""
}

// counts is Summary without its label.
func (r ProcessReport) counts() string {
	c := r.Counts
	var parts []string
	switch {
	case c.Total() > 0 && r.DryRun:
		parts = append(parts, fmt.Sprintf("%d would end", c.Ended+c.Left))
	case c.Total() > 0:
		parts = append(parts, fmt.Sprintf("%d ended, %d left", c.Ended, c.Left))
	}
	switch {
	case c.Spared > 0 && r.DryRun:
		parts = append(parts, fmt.Sprintf("%d would be spared", c.Spared))
	case c.Spared > 0:
		parts = append(parts, fmt.Sprintf("%d spared", c.Spared))
	}
	switch {
	case c.GoOn > 0 && r.DryRun:
		parts = append(parts, fmt.Sprintf("%d would keep running", c.GoOn))
	case c.GoOn > 0:
		parts = append(parts, fmt.Sprintf("%d still running", c.GoOn))
	}
	if c.Lost > 0 && !r.DryRun { // killreport.Unseen has those of a dry run
		parts = append(parts, fmt.Sprintf("%d lost by the kernel", c.Lost))
	}
	return strings.Join(parts, ", ")
}

// Remarkable returns the report without the processes that have simply ended.
func (r ProcessReport) Remarkable() ProcessReport {
	r.Counts.Ended = 0
	r.List = slices.DeleteFunc(slices.Clone(r.List), func(p api.Process) bool {
		return p.Outcome != api.OutcomeLeft && p.Shared == ""
	})

	for _, p := range r.List {
		if p.Outcome != api.OutcomeLeft {
			r.Counts.Ended++
		}
	}
	return r
}

// Lines returns a line for each of the first groups of processes, and a last one that counts all others.
func (r ProcessReport) Lines(limit int) []string {
	groups := r.groups()
	others := r.Counts.Ended + r.Counts.Left + r.Counts.Spared

	var lines []string
	for _, g := range groups[:min(len(groups), limit)] {
		others -= len(g.pids)
		line := fmt.Sprintf("%s: %d", g.name(true), len(g.pids))
		switch {
		case g.stays != "":
			line += " " + g.stays + ", " + g.listPIDs()
		case !r.DryRun:
			line += " ended"
		case g.shared != "":
			line += ", " + g.listPIDs()
		}
		lines = append(lines, line+g.why())
	}

	if others > 0 && len(lines) > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", others))
	}
	return lines
}

// Brief is Summary with the names of the first programs, for a place that has one line.
func (r ProcessReport) Brief() string {
	var names []string
	for _, g := range r.groups() {
		name := g.name(g.stays != "")
		if g.stays != "" {
			name += " is " + g.stays + ", " + g.listPIDs()
		}
		name += g.why()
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

// ShortenNames lists the first names, and counts the others.
func ShortenNames(names []string) string { return listing.FirstOf(names, maxNamed, len(names)) }

// SharedProcesses names the scope of a shared process, with a short ID as container runtimes show it, or else its kind.
func SharedProcesses(p api.Process) string {
	if p.Scope == "" {
		return p.Shared
	}
	return longID().ReplaceAllString(p.Scope, "$1")
}

var longID = lazy.Regexp(`([0-9a-f]{12})[0-9a-f]+\.scope$`)

// kind is what the processes of a group have in common.
type kind struct {
	stays                   string // api.OutcomeLeft, api.OutcomeSpared or empty
	shared                  string
	node, program, unixUser string
}

type group struct {
	kind
	pids []string
}

// groups returns the groups of processes by their rank, and then the largest first.
func (r ProcessReport) groups() []group {
	pids := map[kind][]string{}
	for _, p := range slices.Concat(r.List, r.Survivors.Spared) {
		k := kind{shared: SharedProcesses(p), node: p.Host(), program: p.Program, unixUser: p.UnixUser}
		if p.Outcome == api.OutcomeLeft || p.Outcome == api.OutcomeSpared {
			k.stays = p.Outcome
		}
		pids[k] = append(pids[k], strconv.Itoa(p.PID))
	}

	var groups []group
	for k := range pids {
		groups = append(groups, group{k, pids[k]})
	}
	slices.SortFunc(groups, func(a, b group) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(len(b.pids), len(a.pids)),
			cmp.Compare(a.program, b.program), cmp.Compare(a.unixUser, b.unixUser), cmp.Compare(a.node, b.node),
			cmp.Compare(a.shared, b.shared))
	})
	return groups
}

func (k kind) rank() int {
	switch {
	case k.stays == api.OutcomeLeft:
		return 0
	case k.stays != "" || k.shared != "":
		return 1
	}
	return 2
}

// why returns the end of a line about shared processes.
func (k kind) why() string {
	if k.shared == "" {
		return ""
	}
	return " [shared: " + k.shared + "]"
}

func (g group) name(withNode bool) string {
	name := cmp.Or(strings.TrimSpace(g.program), "(no name)") + " as " + g.unixUser
	if withNode && g.node != "" {
		name += " on " + g.node
	}
	return name
}

func (g group) listPIDs() string { return "PID " + ShortenNames(g.pids) }
