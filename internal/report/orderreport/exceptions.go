// SPDX-License-Identifier: Apache-2.0

package orderreport

import (
	"cmp"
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

// waysOn has the words for api.Verdict.MayGoOn.
var waysOn = map[string]string{
	api.GoesOnAtRemovedNode:    "at a removed node",
	api.GoesOnInCreatedSession: "through a created session",
	api.GoesOnUnderOtherName:   "under a similar name",
}

// claimOver returns the words for a kill of a whole access that has not failed. Proven says what it has shown.
// If access may go on, w.Done stays.
func claimOver(w Words, proven string, verdict api.Verdict) Words {
	if !verdict.Over {
		var ways []string
		for _, way := range verdict.MayGoOn {
			ways = append(ways, cmp.Or(waysOn[way], "elsewhere")) // a later release can know more ways
		}

		w.After = "But access may go on " + strings.Join(ways, ", or ") + "."
		return w
	}

	w.Done = "Access is over: " + proven
	switch {
	case verdict.Has(api.ProblemSecondCluster):
		w.After = "But the order has not reached a second cluster, if there is one."
	case slices.ContainsFunc(mayLeaveWork, verdict.Has):
		w.After = "But some statements or processes may still run."
	}
	return w
}
