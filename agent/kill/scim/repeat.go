// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"slices"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
)

// maxStatementWait is how long a statement that may still run makes a client repeat a deactivation. Some clients
// suspend all provisioning after many failures. The audit trail, the status and kills go on reporting the statement.
const maxStatementWait = time.Hour

// notOverError has the verdict on a deactivation that the client must repeat.
type notOverError struct{ verdict api.Verdict }

func (e notOverError) Error() string {
	return "access may not be fully terminated: " + e.verdict.String()
}

// mustRepeat returns why the client must repeat a deactivation, or nil.
func mustRepeat(res kill.Result, now time.Time) error {
	if res.Verdict == nil || !res.NeedsRetry() {
		return res.Err
	}

	isStatement := func(p api.OrderProblem) bool { return p.Kind == api.ProblemStatementMayRun }
	others := api.Verdict{Problems: slices.DeleteFunc(slices.Clone(res.Verdict.Problems), isStatement)}
	onlyStatements := !others.NeedsRetry()

	isRecent := func(s api.RunningStatement) bool { return now.Sub(s.Since) < maxStatementWait }
	waitIsOver := len(res.Sessions) == 0 && len(res.Running) > 0 && !slices.ContainsFunc(res.Running, isRecent)

	if onlyStatements && waitIsOver {
		return nil
	}
	return notOverError{*res.Verdict}
}
