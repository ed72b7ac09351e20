// SPDX-License-Identifier: Apache-2.0

package orderreport

import (
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
)

// Some warnings leave the exit code at 0, although a person may get in, or work may go on. The verdict's line must not
// look like that for a harmless one.

// mayLeaveWork has the warnings about statements and processes that no node has ended.
var mayLeaveWork = []api.ProblemKind{
	api.ProblemStatementsUnseen, api.ProblemStatementsUnknown, api.ProblemProcessesUnseen, api.ProblemProcessesSpared,
}

// claimOver returns the words for a kill of a whole access that has not failed. Proven says what it has shown.
// If access may go on, w.Done stays.
func claimOver(w Words, proven string, res api.KillResult, verdict api.Verdict) Words {
	var ways []string
	if verdict.Has(api.ProblemRemovedNode) {
		ways = append(ways, "at a removed node")
	}
	if verdict.Has(api.ProblemSecondCluster) {
		ways = append(ways, "in a second cluster")
	}
	if len(res.Created) > 0 {
		ways = append(ways, "through a created session")
	}

	if len(ways) > 0 {
		w.After = "But access may go on " + strings.Join(ways, ", or ") + "."
		return w
	}

	w.Done = "Access is over: " + proven
	if slices.ContainsFunc(mayLeaveWork, verdict.Has) {
		w.After = "But some statements or processes may still run."
	}
	return w
}
