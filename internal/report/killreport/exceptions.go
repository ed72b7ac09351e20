// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Some warnings leave the exit code at 0, although work may go on. The verdict's line must not
// look like that for a harmless one.

// mayLeaveWork has the warnings about statements and processes that no node has ended.
var mayLeaveWork = []api.ProblemKind{
	api.ProblemStatementsUnseen, api.ProblemStatementsUnknown, api.ProblemProcessesUnseen, api.ProblemProcessesSpared,
}

// claimOver returns the words for a successful kill of a user's whole access. Proven says what it showed.
func claimOver(w VerdictText, proven string, verdict api.Verdict) VerdictText {
	w.Done = "Access terminated" + w.forPeople() + ": " + proven
	switch {
	case verdict.Has(api.ProblemSecondCluster):
		w.After = "However, if there is a second cluster, the request didn't reach it."
	case slices.ContainsFunc(mayLeaveWork, verdict.Has):
		w.After = "However, some statements or processes may still be running."
	}
	return w
}
