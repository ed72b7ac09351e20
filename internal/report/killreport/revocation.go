// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
)

// OfRevocation returns the report of the revocation of grants. Repeat is as in VerdictText.
func OfRevocation(res api.RevokeResult, repeat string) Report {
	var r Report
	r.addStatements(res.Result)
	r.addPassed(res.Result.Nodes)
	r.Unseen = describeUnseen(res.Result, res.SSHServices)
	r.Warnings = append(finishedStatements(res.Result), GrantsLeft(res.Remaining, nil)...)

	what := Holder(res.Grant) + "'s " + res.Grant.Name + " grant"
	if len(res.Older) > 0 {
		what += fmt.Sprintf(" (%d grants)", len(res.Older)+1)
	}
	ended, _ := describeEnded(res.Result, res.Requests, where(res.Result))

	w := VerdictText{Done: "Revoked " + what + ": " + ended, After: "The sessions are still live.", Doubt: RevocationDoubt,
		Partial: "revoked " + what + ": " + ended, Repeat: repeat}
	if len(res.Remaining) > 0 {
		w.After = "However, another grant still allows access."
	}

	r.conclude(adviseClearing(res.Result.Judged(api.KillRequest{}), res.Result), w)
	return r
}

// OfUnlock returns the report of an unlock. Target says whom a lock has kept out.
func OfUnlock(res api.UnlockResult, verdict api.Verdict, target func(*api.Lock) string) Report {
	var locks []string
	for _, l := range res.Lifted {
		locks = append(locks, "lock "+l.ID+" on "+target(&l))
	}
	lifted := ShortenNames(locks)

	var r Report
	r.addPassed(res.Nodes)
	for _, l := range firstOf(res.Remaining) {
		stays := fmt.Sprintf("lock %s on %s remains in effect", l.ID, l.Target())
		if slices.ContainsFunc(res.Lifted, func(lifted api.Lock) bool { return lifted.Group == l.Group }) {
			r.Warnings = append(r.Warnings, stays)
		} else { // nobody knows whether the person is in that group
			r.Details = append(r.Details, stays)
		}
	}

	r.conclude(verdict, VerdictText{Done: "Lifted " + lifted, Doubt: UnlockDoubt,
		Partial: "lifted " + lifted + " on the nodes that responded"})
	return r
}
