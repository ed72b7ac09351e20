// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"fmt"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/phrase"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

func firstOf[T any](list []T) []T { return list[:min(len(list), maxListed)] }

// addStatements describes the statements whose end is not proven. The verdict counts them.
func (r *Report) addStatements(res api.KillResult) {
	r.addRunning(res.Running)
	r.addRunning(res.NotVisible)
}

func (r *Report) addRunning(list []api.RunningStatement) {
	for _, s := range firstOf(list) {
		r.Details = append(r.Details, describeStatement(s))
	}
}

// adviseClearing changes the advice if an order has found only statements that earlier ones have left. A further repeat
// would not help if the agent cannot see their end.
func adviseClearing(v api.Verdict, res api.KillResult) api.Verdict {
	connections := res.Totals()
	if len(res.Running) == 0 || len(res.Sessions)+connections.Destroyed+connections.Gone > 0 {
		return v
	}

	v.Problems = slices.Clone(v.Problems)
	for i, p := range v.Problems {
		if p.Kind == api.ProblemStatementMayRun && advisesRepeat().MatchString(p.Hint) {
			v.Problems[i].Hint = sayRunAgain(p.Hint) + "; if it's gone from the server but still reported, first run: " +
				"curfew clear-statement " + shell.Quote(fmt.Sprint(res.Running[0].Connection)) + " --reason TEXT"
		}
	}
	return v
}

func describeStatement(s api.RunningStatement) string {
	why, _, _ := strings.Cut(s.Why, phrase.LookForStatement) // the verdict has that advice
	return NameStatement(s) + ": " + why
}

// NameStatement says how to find a statement, at its server and in commands.
func NameStatement(s api.RunningStatement) string {
	line := s.User + "'s statement on " + s.Service
	if s.Account != "" {
		line += " as " + s.Account
	}
	if s.ServerID != 0 {
		return fmt.Sprintf("%s (server ID %d, connection %d)", line, s.ServerID, s.Connection)
	}
	return fmt.Sprintf("%s (connection %d)", line, s.Connection)
}

// addProcesses names the programs that are left, spared or shared. With all, it also names the others.
func (r *Report) addProcesses(processes ProcessReport, all bool) {
	if !all {
		processes = processes.Remarkable()
	}

	for _, line := range processes.Lines(maxListed) {
		r.Details = append(r.Details, "processes: "+line)
	}
}

// addPassed names the nodes that the verdict does not count, although nothing has failed there.
func (r *Report) addPassed(nodes []api.KilledNode) {
	var passed []string
	for _, n := range nodes {
		if n.State == api.KillPassed && n.Error == "" { // a removed node has an error, and may serve
			passed = append(passed, n.Name)
		}
	}

	if len(passed) > 0 {
		r.Details = append(r.Details, "skipped, and not serving anyone until caught up: "+ShortenNames(passed))
	}
}
