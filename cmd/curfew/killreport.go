// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/session"
	"github.com/curfew-proxy/curfew/cmd/internal/namesakes"
	"github.com/curfew-proxy/curfew/cmd/internal/proclist"
	"github.com/curfew-proxy/curfew/cmd/text"
	"github.com/curfew-proxy/curfew/internal/nodelabel"
)

// maxListed limits the sessions or connections in a list for people. JSON has all of them.
const maxListed = 20

// printKill prints the result of a kill, or of a dry run, for people.
func (a *app) printKill(ctx context.Context, req api.KillRequest, res api.KillResult, local bool) error {
	oneConnection := req.Connection != 0
	if res.Noted {
		fmt.Fprintln(a.out, "a note is left for the agent: sessions that match and have no connection here end when it runs again")
	}
	if res.Lock != nil {
		a.printLock(res.Lock)
	}

	if res.DryRun { // it lists a node that has answered only if that is too old, and a warning says so
		hasAnswered := func(n api.KilledNode) bool { return n.State == api.KillAcknowledged }
		res.Nodes = slices.DeleteFunc(slices.Clone(res.Nodes), hasAnswered)
	}

	endsNothing := len(res.Sessions)+len(res.Connections) == 0
	switch {
	case !res.Matched() && res.Lock == nil:
		a.printKilledProcesses(res, local) // the error says that nothing matches
		return nil
	case endsNothing:
		fmt.Fprintln(a.out, withoutSessions(res, local))
		a.printStatements(res, local)
		a.printKilledProcesses(res, local)
		return a.printKilledNodes(res.Nodes)
	case res.DryRun && !oneConnection:
		err := a.printMatched(ctx, res)
		a.printStatements(res, false)
		a.printKilledProcesses(res, local)
		return err
	}

	if err := a.printKilledConnections(res); err != nil {
		return err
	}
	took := text.Precise(slowest(res).Duration())
	switch {
	case res.DryRun:
		fmt.Fprintln(a.out, "would end this connection, and leave its session")
		return nil
	case oneConnection:
		fmt.Fprintf(a.out, "ended 1 connection in %s; its session goes on\n", took)
	default:
		fmt.Fprintf(a.out, "ended %s in %s: %s\n", text.Count(len(res.Sessions), "session"), took,
			strings.Join(outcomes(res.Totals()), ", "))
	}

	layers := ""
	if len(res.Layers) > 0 { // there were connections
		layers = " (by " + strings.Join(res.Layers, ", ") + ")"
	}
	fmt.Fprintf(a.out, "check: %s%s\n", check(res), layers)
	a.printStatements(res, local)
	a.printKilledProcesses(res, local)
	return a.printKilledNodes(res.Nodes)
}

// withoutSessions returns the first line of the report of a kill that has found no session and no connection.
func withoutSessions(res api.KillResult, local bool) string {
	hasProcesses := res.AllProcesses().Total() > 0
	switch {
	case hasProcesses && local: // it sees only the sessions with connections
		return "no connection matches, but earlier logins have left processes behind"
	case hasProcesses:
		return "no live session matches, but earlier logins have left processes behind"
	case res.Matched():
		return "the connections have ended before, and have left statements behind"
	}
	return "no live session matches"
}

// printKilledProcesses prints the processes of all nodes, and the services whose processes no kill ends.
func (a *app) printKilledProcesses(res api.KillResult, local bool) {
	report := proclist.Of(res)
	if summary := report.Summary(); summary != "" {
		fmt.Fprintln(a.out, text.Clean(summary))
	}
	for _, line := range report.Lines(maxListed) {
		fmt.Fprintf(a.out, "  %s\n", text.Clean(line))
	}
	for _, note := range report.Notes(maxListed) {
		fmt.Fprintf(a.out, "note: %s\n", text.Clean(a.aim(note)))
	}

	if line := proclist.Untracked(res.Untracked); line != "" {
		fmt.Fprintf(a.out, "%s; see docs/guides/ssh.md\n", text.Clean(line))
	}
	a.printClusters(res)
	if local { // it reads no configuration
		fmt.Fprintln(a.out, `processes started through an SSH service without the setting "processes" may still run,`,
			"and any pods and tokens in Kubernetes go on")
	}
}

// printClusters says what goes on in Kubernetes.
func (a *app) printClusters(res api.KillResult) {
	if line := proclist.Kubernetes(res.Kubernetes); line != "" {
		fmt.Fprintf(a.out, "%s; see docs/guides/kubectl.md#after-a-kill\n", text.Clean(line))
	}
}

// printStatements prints the database statements of all nodes, and then those of each node that had some.
func (a *app) printStatements(res api.KillResult, local bool) {
	if local {
		fmt.Fprintln(a.out, "statements: not checked; the agent tries to stop them when it runs;",
			"to see the result, repeat the kill without --local")
		return
	}
	if summary := res.Statements().String(); summary != "" {
		fmt.Fprintln(a.out, text.Clean(summary))
	}
	for _, n := range res.Nodes {
		if n.StatementsCancelled+n.StatementsMayRun > 0 {
			fmt.Fprintf(a.out, "  on %s: %d cancelled, %d may still run\n", text.Clean(n.Name), n.StatementsCancelled, n.StatementsMayRun)
		}
	}
	a.printRunning(res.Running)

	if res.StatementsNotVisible > 0 {
		fmt.Fprintf(a.out, "statements whose end was not visible: %d\n", res.StatementsNotVisible)
		a.printRunning(res.NotVisible)
	}
}

func (a *app) printRunning(list []api.RunningStatement) {
	for _, s := range list[:min(len(list), maxListed)] {
		fmt.Fprintf(a.out, "  %s\n", text.Clean(nameStatement(s)+": "+s.Why))
	}
}

// nameStatement says how to find a statement, at its server and in commands.
func nameStatement(s api.RunningStatement) string {
	line := s.User + " on " + s.Service
	if s.Account != "" {
		line += " as " + s.Account
	}
	if s.ServerID != 0 {
		line += fmt.Sprintf(", ID %d at the server", s.ServerID)
	}
	return fmt.Sprintf("%s, connection %d", line, s.Connection)
}

// printMatched lists the sessions that a dry run found, with or without connections.
func (a *app) printMatched(ctx context.Context, res api.KillResult) error {
	conns, users, names := map[session.ID]int{}, map[session.ID]session.Identity{}, namesakes.Index{}
	for _, c := range res.Connections {
		conns[c.Session]++
		users[c.Session] = session.Identity{Issuer: c.Issuer, Subject: cmp.Or(c.User, c.Subject)}
		names.AddConnection(c.ConnectionInfo)
	}
	listed := res.Sessions[:min(len(res.Sessions), maxListed)]
	for _, id := range listed {
		if s, err := a.client().Session(ctx, id.String()); err == nil { // it may have ended, or the agent may hang
			users[id] = s.Identity
			names.Add(s.Identity.Label(), s.Identity.Issuer)
		}
	}
	t := newTable(a.out, "SESSION", "WHO", "CONNECTIONS")
	for _, id := range listed {
		t.row(id.Short(), who(users[id], names), strconv.Itoa(conns[id]))
	}
	if err := t.flush(); err != nil {
		return err
	}
	a.printMore(len(res.Sessions), "session")
	_, err := fmt.Fprintf(a.out, "would end %s with %s on this host\n", text.Count(len(res.Sessions), "session"), text.Count(len(res.Connections), "connection"))
	return err
}

// printKilledConnections lists the connections of all nodes, first those that could not be ended.
func (a *app) printKilledConnections(res api.KillResult) error {
	list := slices.Concat(res.Connections, res.OtherConnections)
	if len(list) == 0 {
		return nil
	}

	slices.SortStableFunc(list, func(x, y api.KilledConnection) int { return cmp.Compare(severity(x), severity(y)) })
	names := namesakes.Index{}
	for _, c := range list {
		names.AddConnection(c.ConnectionInfo)
	}

	header := []string{"SESSION", "WHO", "SERVICE", "FROM", "TO", "OUTCOME"}
	withNode := len(res.OtherConnections) > 0 && len(res.Nodes) > 0
	if withNode {
		header = append(header, "NODE")
	}
	t := newTable(a.out, header...)
	for _, c := range list[:min(len(list), maxListed)] {
		outcome := c.Outcome
		if c.Error != "" {
			outcome += ": " + c.Error
		}
		cells := []string{c.Session.Short(), names.User(c.ConnectionInfo), c.Service, address(c.Source),
			address(c.Upstream.Tuple.Remote), outcome}
		if withNode {
			cells = append(cells, cmp.Or(c.Node, res.Nodes[0].Name))
		}
		t.row(cells...)
	}
	if err := t.flush(); err != nil {
		return err
	}

	all := res.Totals()
	if total := all.Destroyed + all.Gone + all.Left; total > len(list) {
		fmt.Fprintf(a.out, "and %s\n", text.Count(total-min(len(list), maxListed), "more connection"))
	} else {
		a.printMore(len(list), "connection")
	}
	return nil
}

func severity(c api.KilledConnection) int {
	if c.Outcome == api.OutcomeLeft {
		return 0
	}
	return 1
}

// printMore prints how many of n are not in the list above.
func (a *app) printMore(n int, noun string) {
	if n > maxListed {
		fmt.Fprintf(a.out, "and %s; -o json lists all\n", text.Count(n-maxListed, "more "+noun))
	}
}

func (a *app) printKilledNodes(nodes []api.KilledNode) error {
	if len(nodes) == 0 {
		return nil
	}
	t := newTable(a.out, "NODE", "STATE", "AFTER", "DESTROYED", "GONE", "LEFT", "TOOK", "CHECK")
	labels := nodelabel.All(nodes, func(n api.KilledNode) (name, id string) { return n.Name, n.ID })
	for i, n := range nodes {
		n.Name = labels[i]
		if n.State == api.KillPassed {
			why := "strict, and its time is over"
			if n.Stopped {
				why = "stopped"
			}
			t.row(n.Name, n.State, "", "", "", "", "", cmp.Or(n.Error, why+"; catches up before it serves"))
			continue
		}
		unreported := n.State == api.KillUnstored && n.Took == 0
		if n.State == api.KillSent || n.State == api.KillSilent || unreported { // zeros would mean no connections
			t.row(n.Name, n.State, orNone(n.Acknowledged), "", "", "", "", cmp.Or(n.Error, "unknown"))
			continue
		}
		proof := n.Error
		if proof == "" && n.Verified {
			proof = "none left"
			if p := n.Processes; p.Left+p.Lost > 0 || p.Error != "" {
				proof = "no socket left, but processes may be"
			}
		}
		t.row(n.Name, n.State, orNone(n.Acknowledged), strconv.Itoa(n.Destroyed), strconv.Itoa(n.Gone), strconv.Itoa(n.Left), orNone(n.Took), proof)
	}
	return t.flush()
}

// slowest returns the longest time that any node has reported for a kill.
func slowest(res api.KillResult) api.Seconds {
	took := res.Took
	for _, n := range res.Nodes {
		took = max(took, n.Acknowledged, n.Took)
	}
	return took
}

func outcomes(all api.KillTotals) []string {
	list := []string{text.Count(all.Destroyed, "connection") + " destroyed"}
	if all.Gone > 0 {
		list = append(list, fmt.Sprintf("%d gone already", all.Gone))
	}
	if all.Left > 0 {
		list = append(list, fmt.Sprintf("%d left", all.Left))
	}
	return list
}

func check(res api.KillResult) string {
	where := ""
	if len(res.Nodes) > 0 && len(res.Sessions) > 0 {
		where = " on this node"
	}
	switch {
	case res.Left > 0:
		return text.Count(res.Left, "connection") + " left" + where
	case res.Verified && res.Listening > 0:
		return fmt.Sprintf("the sockets were listed%s; %d kept open, only to hear a statement's end", where, res.Listening)
	case res.Verified:
		return "the sockets were listed, none is left" + where
	}
	return "the sockets could not be listed" + where
}
