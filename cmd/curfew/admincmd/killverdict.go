// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/report/killreport"
)

// concludeKill shows the verdict on a kill, and returns the error for its exit code: see the help of kill.
func (a *app) concludeKill(k killreport.Kill) error {
	report := k.Report()
	switch {
	case k.Missed():
		a.ShowAboveVerdict(report)
		return noMatch(k.Request, k.Result)

	case k.Result.Judged(k.Request).MatchedNobody(): // so it's a lock
		a.ShowAboveVerdict(report)
		return &cli.Hinted{Err: cli.VerdictError(report.Verdict), Code: cli.ExitUnmatched}
	}
	return a.ShowVerdict(report)
}

// noMatch returns the error of a kill that has found nothing, perhaps because of a slip.
func noMatch(req api.KillRequest, res api.KillResult) error {
	none := &cli.Hinted{Err: errors.New("no live session matches"), Code: cli.ExitError, Hint: "list them with: curfew sessions list"}
	if req.Connection != 0 {
		none.Err = errors.New("no live connection matches")
		none.Hint = "list them with: curfew connections --all-nodes"
	}

	none.Err = fmt.Errorf("%w%s", none.Err, killreport.OnOnlyMember(res.OnlyMember))
	if len(res.Near) > 0 {
		none.Hint = "did you mean: " + strings.Join(res.Near, ", ") + "? Or " + none.Hint
	}
	return none
}

// guardKill makes all errors of the commands that end access pass killFailed, also those of finding the agent.
func (a *app) guardKill(cmd *cobra.Command) {
	if !slices.Contains([]string{"kill", "lock", "drill", "revoke"}, cmd.Name()) {
		return
	}

	run := cmd.RunE
	cmd.RunE = func(c *cobra.Command, args []string) error { return a.asVerdict(killFailed(run(c, args))) }
}

// asVerdict turns the error of an order that has no result into a verdict. Other errors stay as they are.
func (a *app) asVerdict(err error) error {
	failed, ok := errors.AsType[*cli.Hinted](err)
	if !ok || failed.Code != cli.ExitLeft || errors.As(err, new(cli.VerdictError)) {
		return err
	}

	advice := failed.Hint
	if e, ok := errors.AsType[*api.Error](err); ok {
		advice = cmp.Or(advice, e.Hint)
	}

	doubt := killreport.AccessDoubt
	switch {
	case a.Given("dry-run") == "true":
		doubt = killreport.DryRunDoubt
	case a.Running.Name() == "revoke":
		doubt = killreport.RevocationDoubt
	case a.Running.Name() == "drill":
		doubt = killreport.DrillDoubt
	}
	return a.FailedVerdict(killreport.OfError(doubt, err.Error(), advice))
}

// killFailed gives an exit code to an error of kill that has none. Code 1 must mean only that no session matches: after
// any other failure, sessions may be left.
func killFailed(err error) error {
	if err == nil {
		return nil
	}
	failed := &cli.Hinted{Err: err, Code: cli.ExitLeft}
	if h, ok := errors.AsType[*cli.Hinted](err); ok {
		failed.Hint, failed.Code = h.Hint, cmp.Or(h.Code, cli.ExitLeft)
	}
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeNotFound {
		failed.Code = cli.ExitError
	} else if ok && e.Code == api.CodeBadRequest {
		failed.Code = cli.ExitUsage
	}
	return failed
}
