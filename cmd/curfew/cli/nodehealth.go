// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// This file words the health of nodes and their services, and the last drill, for the commands and for
// "curfew top".

// DescribeEnforcement says in a word or two how a node enforces. It is empty for a node that is not alive.
func DescribeEnforcement(n api.NodeInfo) string {
	switch {
	case n.State != api.NodeAlive:
		return ""
	case n.Enforcement == "":
		return "unknown"
	case n.Enforcement == api.EnforcesInUserspace:
		return "user space"
	case n.Enforcement == api.EnforcesWithoutGate:
		return "GATE OPEN"
	}
	return n.Enforcement
}

// DescribeDrill describes the last drill, which may be nil. The text is safe for a terminal.
func DescribeDrill(d *api.LastDrill) string {
	switch {
	case d == nil:
		return "none yet"
	case d.Passed:
		return fmt.Sprintf("passed on %s, %s", listing.Count(d.Nodes, "node"), display.Ago(d.Time))
	}
	return fmt.Sprintf("FAILED %s: %s", display.Ago(d.Time), display.Clean(d.Failures))
}

// PrintMemberProblem leaves the commands in the hint as they are, because they are for that member's host.
func PrintMemberProblem(w io.Writer, p api.NodeProblem) {
	fmt.Fprintf(w, "%-12s %s\n", "problem:", display.Clean(p.String()))
	fmt.Fprintf(w, "%-12s hint for that host: %s\n", "", display.Clean(p.Hint))
}

// ServiceWarnings returns each warning once, because a service has the same one at all of its connectors.
func ServiceWarnings(list []api.ServiceInfo) (warnings []string) {
	for _, s := range list {
		if s.Warning != nil {
			warnings = append(warnings, s.Warning.String()+"; "+s.Warning.Hint)
		}
		if name, _ := api.SplitService(s.Name); s.RulesDiffer {
			warnings = append(warnings, "the rules for "+name+
				" differ between its nodes, and ALLOW shows only one of them; see: curfew nodes")
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}
