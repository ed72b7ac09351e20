// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"cmp"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// maxDrilledNodes is how many nodes the record of a drill lists. Those that have passed come last.
const maxDrilledNodes = 50

// Drilled records a drill. It returns when the record is on the disk, with an error if it is not.
func (r *Recorder) Drilled(res api.DrillResult, summary string, by api.Caller) error {
	res.Verdict = *brief(res.Verdict)

	res.Nodes = slices.Clone(res.Nodes)
	slices.SortStableFunc(res.Nodes, func(a, b api.DrilledNode) int { return cmp.Compare(passed(a), passed(b)) })
	res.Nodes = res.Nodes[:min(len(res.Nodes), maxDrilledNodes)]

	record := api.AuditRecord{Action: api.AuditDrill, By: by.Name, Source: by.Source, Message: summary, Drill: &res}
	r.Log.Info("drill", "by", by.Name, "passed", res.Verdict.Over, "result", summary)
	return r.addNow([]api.AuditRecord{r.dated(record)})
}

func passed(n api.DrilledNode) int {
	if n.State == api.DrillPassed {
		return 1
	}
	return 0
}
